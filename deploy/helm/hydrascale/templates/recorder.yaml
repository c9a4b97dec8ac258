{{- include "hydrascale.addDefaults" . }}
{{- if .Values.recorder.enabled }}
{{- $labels := include "hydrascale.labels" (dict "root" . "name" "hydrascale-recorder") }}
{{- /* Servers send their sessions only to port 80. Every pod security standard allows this sysctl. */}}
{{- $values := deepCopy .Values }}
{{- $security := deepCopy (.Values.podSecurityContext | default dict) }}
{{- $lowPorts := dict "name" "net.ipv4.ip_unprivileged_port_start" "value" "80" }}
{{- $sysctls := $security.sysctls | default list }}
{{- if not (contains $lowPorts.name (toJson $sysctls)) }}
  {{- $_ := set $values "podSecurityContext" (set $security "sysctls" (append $sysctls $lowPorts)) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-recorder
  namespace: {{ quote .Release.Namespace }}
  labels: {{ $labels }}
spec:
  replicas: {{ .Values.recorder.replicas }}
  # No such Service exists: the recorders are reached through the tailnet.
  serviceName: {{ .Release.Name }}-recorder
  podManagementPolicy: Parallel
  # Time for all servers to learn that a restarted recorder is back, before the next one stops.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "hydrascale.recorderSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      automountServiceAccountToken: false
      {{- include "hydrascale.podSpec" (dict "Values" $values) | nindent 6 }}
      # The last uploads follow the drain.
      terminationGracePeriodSeconds: {{ add .Values.recorder.drainSeconds 60 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "hydrascale.recorderSelector" . | nindent 14 }}
      initContainers:
        # As a sidecar it stops after the recorder. It gives identity tokens to the recorder because both have the same user.
        - name: tailscaled
          restartPolicy: Always
          image: {{ .Values.recorder.tailscaleImage }}
          env:
            - name: TS_AUTHKEY
              valueFrom:
                secretKeyRef:
                  name: {{ required "set recorder.authKeySecret to the Secret with the key of the recorder nodes" .Values.recorder.authKeySecret }}
                  key: authkey
            - {name: TS_EXTRA_ARGS, value: "--login-server={{ .Values.serverUrl }}"}
            - {name: TS_USERSPACE, value: "true"}
            - {name: TS_AUTH_ONCE, value: "true"}
            - {name: TS_KUBE_SECRET, value: ""}
            - {name: TS_STATE_DIR, value: /data/tailscale}
            - {name: TS_SOCKET, value: /tmp/tailscaled.sock}
          resources: {{ toJson .Values.recorder.resources }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts: [{name: tailscaled, mountPath: /tmp}, {name: data, mountPath: /data}]
      containers:
        - name: recorder
          image: {{ include "hydrascale.image" . }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command: [hydrascale, recorder]
          args:
            - --tailscaled-socket=/tmp/tailscaled.sock
            - --metrics-listen=0.0.0.0:9092
            - --spool-dir=/data/spool
            - --drain-timeout={{ int .Values.recorder.drainSeconds }}s
            {{- range .Values.recorder.args }}
            - {{ quote . }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 9092}
          readinessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 2
          resources: {{ toJson .Values.recorder.resources }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts: [{name: tailscaled, mountPath: /tmp}, {name: data, mountPath: /data}]
      volumes: [{name: tailscaled, emptyDir: {}}]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.recorder.storage.size }}}}
        {{- with .Values.recorder.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-recorder
  namespace: {{ quote .Release.Namespace }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "hydrascale.recorderSelector" . | nindent 6 }}
{{- end }}
