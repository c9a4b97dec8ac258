{{/*
Every template starts with this. `helm upgrade --reuse-values` hides the defaults of a newer chart, so it adds them if
the newest value is missing. files/defaults.yaml links to values.yaml, which templates cannot read.
*/}}
{{- define "hydrascale.addDefaults" }}
  {{- if not (hasKey (.Values.recorder | default dict) "tailscaleImage") }}
    {{- $defaults := omit (.Files.Get "files/defaults.yaml" | fromYaml) "config" "resources" }}
    {{- range $key, $value := mergeOverwrite $defaults .Values }}
      {{- $_ := set $.Values $key $value }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Prints a line for each value that values.yaml does not have. A parent chart sets `global` and `enabled`. */}}
{{- define "hydrascale.unknownValues" }}
  {{- $defaults := .Files.Get "files/defaults.yaml" | fromYaml }}
  {{- include "hydrascale.unknownKeys" (dict "path" "" "values" (omit .Values "global" "enabled") "defaults" $defaults) }}
{{- end }}

{{/* Empty maps, the server's configuration and Kubernetes' own structures take any key. */}}
{{- define "hydrascale.unknownKeys" }}
  {{- range $key, $value := .values }}
    {{- $default := get $.defaults $key }}
    {{- $isSection := and $default (kindIs "map" $default) (not (regexMatch "^config$|^resources$|Probe$|Context$" $key)) }}
    {{- if not (hasKey $.defaults $key) }}
      {{- printf "\n  %s%s" $.path $key }}
    {{- else if and $isSection (kindIs "map" $value) }}
      {{- include "hydrascale.unknownKeys" (dict "path" (print $.path $key ".") "values" $value "defaults" $default) }}
    {{- end }}
  {{- end }}
{{- end }}
