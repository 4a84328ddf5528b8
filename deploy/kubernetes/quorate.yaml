# A cluster of three nodes: the chart deploy/helm/quorate with its default values, in the namespace quorate.
# Made by: cargo xtask deploy-check --write kubernetes. See docs/operations/deploy.md.
---
# One file per pod, named after the pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate
  namespace: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.3.0"
data:
  quorate-0.toml: |
    [node]
    name = "quorate-0"
    data_dir = "/var/lib/quorate/data"

    [[listener]]
    kind = "tcp"
    bind = "0.0.0.0:1883"
    insecure = true

    [admin]
    bind = "0.0.0.0:9883"
    token_file = "/etc/quorate/admin-token/token"

    [peer]
    bind = "0.0.0.0:11883"
    advertise = "quorate-0.quorate-peers.quorate.svc:11883"
    ca_file = "/etc/quorate/peer-tls/ca.pem"
    cert_file = "/etc/quorate/peer-tls/quorate-0.pem"
    key_file = "/etc/quorate/peer-tls/quorate-0.key"

    [cluster]
    name = "quorate"
    partitions = 16
    bootstrap = [
      { name = "quorate-0", peer = "quorate-0.quorate-peers.quorate.svc:11883" },
      { name = "quorate-1", peer = "quorate-1.quorate-peers.quorate.svc:11883" },
      { name = "quorate-2", peer = "quorate-2.quorate-peers.quorate.svc:11883" },
    ]

    [log]
    format = "json"
  quorate-1.toml: |
    [node]
    name = "quorate-1"
    data_dir = "/var/lib/quorate/data"

    [[listener]]
    kind = "tcp"
    bind = "0.0.0.0:1883"
    insecure = true

    [admin]
    bind = "0.0.0.0:9883"
    token_file = "/etc/quorate/admin-token/token"

    [peer]
    bind = "0.0.0.0:11883"
    advertise = "quorate-1.quorate-peers.quorate.svc:11883"
    ca_file = "/etc/quorate/peer-tls/ca.pem"
    cert_file = "/etc/quorate/peer-tls/quorate-1.pem"
    key_file = "/etc/quorate/peer-tls/quorate-1.key"

    [cluster]
    name = "quorate"
    partitions = 16
    bootstrap = [
      { name = "quorate-0", peer = "quorate-0.quorate-peers.quorate.svc:11883" },
      { name = "quorate-1", peer = "quorate-1.quorate-peers.quorate.svc:11883" },
      { name = "quorate-2", peer = "quorate-2.quorate-peers.quorate.svc:11883" },
    ]

    [log]
    format = "json"
  quorate-2.toml: |
    [node]
    name = "quorate-2"
    data_dir = "/var/lib/quorate/data"

    [[listener]]
    kind = "tcp"
    bind = "0.0.0.0:1883"
    insecure = true

    [admin]
    bind = "0.0.0.0:9883"
    token_file = "/etc/quorate/admin-token/token"

    [peer]
    bind = "0.0.0.0:11883"
    advertise = "quorate-2.quorate-peers.quorate.svc:11883"
    ca_file = "/etc/quorate/peer-tls/ca.pem"
    cert_file = "/etc/quorate/peer-tls/quorate-2.pem"
    key_file = "/etc/quorate/peer-tls/quorate-2.key"

    [cluster]
    name = "quorate"
    partitions = 16
    bootstrap = [
      { name = "quorate-0", peer = "quorate-0.quorate-peers.quorate.svc:11883" },
      { name = "quorate-1", peer = "quorate-1.quorate-peers.quorate.svc:11883" },
      { name = "quorate-2", peer = "quorate-2.quorate-peers.quorate.svc:11883" },
    ]

    [log]
    format = "json"
---
# Machines are drained one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  namespace: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.3.0"
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/instance: quorate
---
# Access to each port. Probes come from the pod's host and are always allowed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
  namespace: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.3.0"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/instance: quorate
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 1883
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
              app.kubernetes.io/instance: quorate
      ports:
        - port: 11883
        - port: 9883
    - from:
        - podSelector: {}
      ports:
        - port: 9883
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  namespace: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.3.0"
spec:
  serviceName: quorate-peers
  replicas: 3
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
      app.kubernetes.io/name: quorate
      app.kubernetes.io/instance: quorate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate
        app.kubernetes.io/instance: quorate
        app.kubernetes.io/version: "0.3.0"
      annotations:
        # A configuration change restarts the pods. Adding replicas does not.
        quorate/config: 80e620c599b2c0cd0cc29d4624f9cd00af57397004f5c1d154dccd189085d6f2
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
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
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: quorate
                  app.kubernetes.io/instance: quorate
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
              app.kubernetes.io/instance: quorate
      containers:
        - name: quorate
          image: "quorate:0.3.0"
          imagePullPolicy: IfNotPresent
          # Every start uses the same command: an empty disk means a first start.
          args: [serve, --config, /etc/quorate/config/$(POD_NAME).toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # For the commands that are run in the pod.
            - name: QUORATE_ADMIN_TOKEN_FILE
              value: /etc/quorate/admin-token/token
          # For the workers of flows, which inherit the node's variables.
          envFrom:
            - secretRef:
                name: quorate-flow-environment
                optional: true
          ports:
            - name: mqtt
              containerPort: 1883
            - name: admin
              containerPort: 9883
            - name: peer
              containerPort: 11883
          # Founding or joining a cluster can take a long time.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 360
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
                seconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 1Gi
          volumeMounts:
            - name: data
              mountPath: /var/lib/quorate
            - name: config
              mountPath: /etc/quorate/config
              readOnly: true
            - name: peer-tls
              mountPath: /etc/quorate/peer-tls
              readOnly: true
            - name: admin-token
              mountPath: /etc/quorate/admin-token
              readOnly: true
            - name: flow-files
              mountPath: /etc/quorate/flows
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: quorate
        - name: peer-tls
          secret:
            secretName: quorate-peer-tls
            defaultMode: 0440
        - name: admin-token
          secret:
            secretName: quorate-admin-token
            defaultMode: 0440
        - name: flow-files
          secret:
            secretName: quorate-flow-files
            defaultMode: 0440
            optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: quorate
          app.kubernetes.io/instance: quorate
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
# Stable names for peer links. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
  namespace: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.3.0"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
  ports:
    - name: peer
      port: 11883
      targetPort: peer
---
# The service for clients. It routes only to ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  namespace: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.3.0"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
  ports:
    - name: mqtt
      port: 1883
      targetPort: mqtt
