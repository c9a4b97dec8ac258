# The debug pages beside the metrics answer all of 100.64.0.0/10, from which some clusters take the addresses of pods.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hydrascale.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "hydrascale.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 8080}, {port: 8443}, {port: 3478, protocol: UDP}]
    - ports: [{port: 7443}]
      from:
        - podSelector:
            matchLabels: {{- include "hydrascale.labels" . | nindent 14 }}
    {{- with .Values.metricsFrom }}
    - ports: [{port: 9090}]
      from: {{ toJson . }}
    {{- end }}
