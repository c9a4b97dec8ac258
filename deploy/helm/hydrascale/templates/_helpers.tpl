{{- define "hydrascale.selector" -}}
app.kubernetes.io/name: hydrascale
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "hydrascale.funnelSelector" -}}
app.kubernetes.io/name: hydrascale-funnel
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "hydrascale.recorderSelector" -}}
app.kubernetes.io/name: hydrascale-recorder
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* Labels of an object or a pod. Takes `root`, and optionally the application's `name` and `extra` labels. */}}
{{- define "hydrascale.labels" }}
  {{- $labels := dict
    "app.kubernetes.io/name" (.name | default "hydrascale")
    "app.kubernetes.io/instance" .root.Release.Name
    "app.kubernetes.io/version" .root.Chart.AppVersion
    "app.kubernetes.io/managed-by" .root.Release.Service }}
  {{- merge $labels (.extra | default dict) (.root.Values.commonLabels | default dict) | toJson }}
{{- end }}

{{- define "hydrascale.image" }}
  {{- .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
  {{- with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{- define "hydrascale.serviceAccount" }}
  {{- .Values.serviceAccount.name | default (ternary .Release.Name "default" .Values.serviceAccount.create) }}
{{- end }}

{{- define "hydrascale.config" }}
  {{- $defaults := dict "backup" (dict "directory" "/var/lib/hydrascale/backups") }}
  {{- $fixed := dict
    "server_url" (required "set serverUrl to the URL at which clients reach the cluster" .Values.serverUrl)
    "listen_addr" ":8080"
    "metrics_listen_addr" ":9090"
    "unix_socket" "/run/hydrascale/hydrascale.sock"
    "cluster" (dict "data_dir" "/var/lib/hydrascale/data") }}
  {{- if .Values.tlsSecret }}
    {{- $_ := set $fixed "tls_cert_path" "/tls/tls.crt" }}
    {{- $_ := set $fixed "tls_key_path" "/tls/tls.key" }}
  {{- end }}
  {{- if .Values.config.tls_letsencrypt_hostname }}
    {{- $_ := set $defaults "tls_letsencrypt_listen" ":8080" }}
  {{- end }}
  {{- if .Values.service.redirectHttp }}
    {{- $_ := set $fixed "http_listen_addr" ":8081" }}
  {{- end }}
  {{- with .Values.backup.url }}
    {{- $_ := set $fixed "backup" (dict "url" . "recovery_secret_file" "/recovery/recovery.key") }}
  {{- end }}
  {{- mergeOverwrite $defaults (deepCopy .Values.config) $fixed | toYaml }}
{{- end }}

{{/* Fields that all pods share. */}}
{{- define "hydrascale.podSpec" -}}
# A Service named hydrascale would set variables that start with HYDRASCALE_.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{/* Fields that all public Services share. Takes the values of one. */}}
{{- define "hydrascale.serviceSpec" -}}
type: {{ .type }}
{{- if ne .type "ClusterIP" }}
externalTrafficPolicy: {{ .externalTrafficPolicy | default "Local" }}
{{- end }}
{{- range $key, $value := pick . "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges" "ipFamilyPolicy" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}
