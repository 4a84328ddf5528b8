# Test values that enable every feature: five nodes, three of them founders, TLS behind a load balancer.
replicas: 5
image:
  repository: registry.example.net/quorate
  tag: "1"
listeners:
  tls:
    secretName: quorate-client-tls
    clientCaSecretName: quorate-client-ca
  plain:
    enabled: false
  proxyTrusted: [10.0.0.0/8, "fd00::/8"]
service:
  type: LoadBalancer
  annotations:
    example.net/scheme: internal
storage:
  className: fast
flows:
  environmentSecretName: plant-database
  filesSecretName: ""
extraConfig: |
  [limits]
  session_expiry_max = "1d"
antiAffinity: preferred
nodeSelector:
  disk: fast
tolerations:
  - key: mqtt
    operator: Exists
podAnnotations:
  example.net/scrape: "true"
admin:
  tokenSecretName: ""
networkPolicy:
  enabled: true
