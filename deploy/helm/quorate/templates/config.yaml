{{- if lt (int .Values.replicas) (int .Values.cluster.founders) }}
{{- fail "replicas is below cluster.founders: the first start waits for all founders" }}
{{- end }}
{{- if not (or .Values.listeners.plain.enabled .Values.listeners.tls.secretName) }}
{{- fail "no listener for clients: set listeners.tls.secretName or listeners.plain.enabled" }}
{{- end }}
# One file per pod, named after the pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
data:
  {{- range $number := until (int .Values.replicas) }}
  {{ include "quorate.name" $ }}-{{ $number }}.toml: |
    {{- include "quorate.config" (dict "root" $ "number" $number) | nindent 4 }}
  {{- end }}
