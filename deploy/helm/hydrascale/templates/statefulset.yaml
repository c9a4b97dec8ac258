{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tlsSecret) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hydrascale.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-peers
  # No replica is ready before a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "hydrascale.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "hydrascale.labels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "hydrascale.config" . | sha256sum }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      # A Service named hydrascale would set variables that start with HYDRASCALE_.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext: {{- include "hydrascale.podSecurity" . | nindent 8 }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- if .Values.antiAffinityKey }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ .Values.antiAffinityKey }}
              labelSelector:
                matchLabels: {{- include "hydrascale.labels" . | nindent 18 }}
      {{- end }}
      containers:
        - name: hydrascale
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
          # Kubernetes turns $$ into $.
          command: [sh, -c, {{ .Files.Get "files/start.sh" | replace "$" "$$" | quote }}]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: PEER_DOMAIN
              value: {{ .Release.Name }}-peers.{{ .Release.Namespace }}.svc
            # The commands of `kubectl exec` need these two, too.
            - {name: HYDRASCALE_CLUSTER_REPLICA_NAME, value: $(POD)}
            - {name: HYDRASCALE_CLUSTER_PEER_ADVERTISE_ADDR, value: "$(POD).$(PEER_DOMAIN):7443"}
            {{- with .Values.relay.host }}
            - name: RELAY_HOST
              value: {{ quote . }}
            {{- end }}
          {{- with (.Values.backup).envSecret }}
          envFrom: [{secretRef: {name: {{ . }}, optional: true}}]
          {{- end }}
          ports:
            - {name: client, containerPort: 8080}
            - {name: peer, containerPort: 7443}
            {{- if .Values.relay.host }}
            - {name: relay, containerPort: 8443}
            {{- end }}
            - {name: stun, containerPort: 3478, protocol: UDP}
            - {name: metrics, containerPort: 9090}
          # A new cluster opens the port only when all of its pods run.
          startupProbe:
            httpGet: {path: /version, port: client, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 1800
          # This works without a quorum, which a restart would not bring back.
          livenessProbe:
            httpGet: {path: /version, port: client, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 6
            # A frozen replica does not react to SIGTERM, and its clients get no revocations until it is killed.
            terminationGracePeriodSeconds: 5
          readinessProbe:
            httpGet: {path: /health/ready, port: client, scheme: {{ $scheme }}}
            periodSeconds: 2
            # With the default of 1 s, which includes the TLS handshake, a CPU spike would take all pods out of the Service.
            timeoutSeconds: 5
          # First the Service stops sending new connections. Then SIGTERM drains the replica: it moves its
          # clients and transfers leadership.
          lifecycle:
            preStop: {exec: {command: [sleep, "5"]}}
          resources: {{ toJson .Values.resources }}
          securityContext: {{- include "hydrascale.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/hydrascale}
            - {name: run, mountPath: /run/hydrascale}
            - {name: config, mountPath: /etc/hydrascale}
            - {name: bootstrap, mountPath: /bootstrap}
            - {name: join-tokens, mountPath: /join-tokens}
            {{- if (.Values.backup).url }}
            - {name: recovery, mountPath: /recovery}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /tls}
            {{- end }}
            {{- range $index, $name := .Values.secrets }}
            - {name: secret-{{ $index }}, mountPath: /secrets/{{ $name }}}
            {{- end }}
      volumes:
        - {name: run, emptyDir: {}}
        - {name: config, configMap: {name: {{ .Release.Name }}}}
        - {name: bootstrap, secret: {secretName: {{ .Release.Name }}-bootstrap}}
        - {name: join-tokens, secret: {secretName: {{ .Release.Name }}-join-tokens}}
        {{- if (.Values.backup).url }}
        # Without the Secret a replica starts, and warns that its backups fail.
        - name: recovery
          secret:
            secretName: {{ required "backup.url needs backup.recoverySecret" .Values.backup.recoverySecret }}
            optional: true
        {{- end }}
        {{- if .Values.tlsSecret }}
        - {name: tls, secret: {secretName: {{ .Values.tlsSecret }}}}
        {{- end }}
        {{- range $index, $name := .Values.secrets }}
        - {name: secret-{{ $index }}, secret: {secretName: {{ $name }}}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.storage.size }}}}
        {{- if .Values.storage.className }}
        storageClassName: {{ .Values.storage.className }}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hydrascale.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "hydrascale.labels" . | nindent 6 }}
