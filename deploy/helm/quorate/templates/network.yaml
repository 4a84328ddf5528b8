{{- if .Values.networkPolicy.enabled }}
# Access to each port. Probes come from the pod's host and are always allowed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- if .Values.listeners.plain.enabled }}
        - port: {{ .Values.listeners.plain.port }}
        {{- end }}
        {{- if .Values.listeners.tls.secretName }}
        - port: {{ .Values.listeners.tls.port }}
        {{- end }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "quorate.selector" . | nindent 14 }}
      ports:
        - port: {{ .Values.peer.port }}
        - port: {{ .Values.admin.port }}
    - from:
        - podSelector: {}
      ports:
        - port: {{ .Values.admin.port }}
{{- end }}
