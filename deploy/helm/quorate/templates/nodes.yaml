apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "quorate.name" . }}-peers
  replicas: {{ .Values.replicas }}
  # Pods start in parallel because the founders wait for each other. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # The disk is the identity of a node.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.labels" . | nindent 8 }}
      annotations:
        # A configuration change restarts the pods. Adding replicas does not.
        quorate/config: {{ include "quorate.config" (dict "root" . "number" 0) | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "quorate.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "quorate.selector" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.topologySpread.zoneKey }}
          maxSkew: {{ .Values.topologySpread.maxSkew }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "quorate.selector" . | nindent 14 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: quorate
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # Every start uses the same command: an empty disk means a first start.
          args: [serve, --config, /etc/quorate/config/$(POD_NAME).toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if .Values.admin.tokenSecretName }}
            # For the commands that are run in the pod.
            - name: QUORATE_ADMIN_TOKEN_FILE
              value: /etc/quorate/admin-token/token
            {{- end }}
          {{- with .Values.flows.environmentSecretName }}
          # For the workers of flows, which inherit the node's variables.
          envFrom:
            - secretRef:
                name: {{ . }}
                optional: true
          {{- end }}
          ports:
            {{- if .Values.listeners.plain.enabled }}
            - name: mqtt
              containerPort: {{ .Values.listeners.plain.port }}
            {{- end }}
            {{- if .Values.listeners.tls.secretName }}
            - name: mqtt-tls
              containerPort: {{ .Values.listeners.tls.port }}
            {{- end }}
            - name: admin
              containerPort: {{ .Values.admin.port }}
            - name: peer
              containerPort: {{ .Values.peer.port }}
          # Founding or joining a cluster can take a long time.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: {{ div (int .Values.startupSecondsMax) 5 }}
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1
          lifecycle:
            preStop:
              sleep:
                seconds: {{ .Values.preStopSleepSeconds }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/quorate
            - name: config
              mountPath: /etc/quorate/config
              readOnly: true
            - name: peer-tls
              mountPath: /etc/quorate/peer-tls
              readOnly: true
            {{- if .Values.admin.tokenSecretName }}
            - name: admin-token
              mountPath: /etc/quorate/admin-token
              readOnly: true
            {{- end }}
            {{- if .Values.listeners.tls.secretName }}
            - name: client-tls
              mountPath: /etc/quorate/client-tls
              readOnly: true
            {{- if .Values.listeners.tls.clientCaSecretName }}
            - name: client-ca
              mountPath: /etc/quorate/client-ca
              readOnly: true
            {{- end }}
            {{- end }}
            {{- if .Values.flows.filesSecretName }}
            - name: flow-files
              mountPath: /etc/quorate/flows
              readOnly: true
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "quorate.name" . }}
        - name: peer-tls
          secret:
            secretName: {{ .Values.peerTls.secretName }}
            defaultMode: 0440
        {{- if .Values.admin.tokenSecretName }}
        - name: admin-token
          secret:
            secretName: {{ .Values.admin.tokenSecretName }}
            defaultMode: 0440
        {{- end }}
        {{- if .Values.listeners.tls.secretName }}
        - name: client-tls
          secret:
            secretName: {{ .Values.listeners.tls.secretName }}
            defaultMode: 0440
        {{- if .Values.listeners.tls.clientCaSecretName }}
        - name: client-ca
          secret:
            secretName: {{ .Values.listeners.tls.clientCaSecretName }}
        {{- end }}
        {{- end }}
        {{- with .Values.flows.filesSecretName }}
        - name: flow-files
          secret:
            secretName: {{ . }}
            defaultMode: 0440
            optional: true
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          {{- include "quorate.selector" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
