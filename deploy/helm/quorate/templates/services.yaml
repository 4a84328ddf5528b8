# Stable names for peer links. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}-peers
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - name: peer
      port: {{ .Values.peer.port }}
      targetPort: peer
---
# The service for clients. It routes only to ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  # Clients keep their addresses, and machines without a ready node get no connections.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "quorate.selector" . | nindent 4 }}
  ports:
    {{- if .Values.listeners.plain.enabled }}
    - name: mqtt
      port: {{ .Values.listeners.plain.port }}
      targetPort: mqtt
    {{- end }}
    {{- if .Values.listeners.tls.secretName }}
    - name: mqtt-tls
      port: {{ .Values.listeners.tls.port }}
      targetPort: mqtt-tls
    {{- end }}
