apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hydrascale.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  # Limits and the audit log need the address of the client.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include "hydrascale.labels" . | nindent 4 }}
  ports:
    # Also with TLS: clients try this port first, and would wait if it dropped their packets.
    - {name: http, port: 80, targetPort: client}
    {{- if .Values.tlsSecret }}
    - {name: https, port: 443, targetPort: client}
    {{- end }}
    {{- if not .Values.relay.host }}
    - {name: stun, port: 3478, protocol: UDP}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels: {{- include "hydrascale.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Replicas become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "hydrascale.labels" . | nindent 4 }}
  ports:
    - {name: peer, port: 7443}
    - {name: metrics, port: 9090}
{{- range $index := until (ternary (int .Values.replicas) 0 (ne .Values.relay.host "")) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-relay-{{ $index }}
  labels: {{- include "hydrascale.labels" $ | nindent 4 }}
  annotations: {{ toJson $.Values.relay.annotations | replace "{index}" (toString $index) }}
spec:
  type: {{ $.Values.relay.serviceType }}
  {{- if ne $.Values.relay.serviceType "ClusterIP" }}
  # STUN reports the address of the client.
  externalTrafficPolicy: Local
  {{- end }}
  # A relay also works without a quorum.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ $index }}
  ports:
    - {name: relay, port: 8443}
    - {name: stun, port: 3478, protocol: UDP}
{{- end }}
