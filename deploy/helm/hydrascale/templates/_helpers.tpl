{{- define "hydrascale.labels" -}}
app.kubernetes.io/name: hydrascale
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "hydrascale.funnelLabels" -}}
app.kubernetes.io/name: hydrascale-funnel
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "hydrascale.config" -}}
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
{{- with (.Values.backup).url }}
{{- $_ := set $fixed "backup" (dict "url" . "recovery_secret_file" "/recovery/recovery.key") }}
{{- end }}
{{- mergeOverwrite (deepCopy .Values.config) $fixed | toYaml }}
{{- end }}

{{- define "hydrascale.podSecurity" -}}
runAsNonRoot: true
runAsUser: 999
runAsGroup: 999
fsGroup: 999
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "hydrascale.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}
