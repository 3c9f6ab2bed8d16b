{{- /* Adds the settings of `zmesh init` to .settings. What is already there takes precedence. */}}
{{- define "zmesh.recommend" }}
{{- if hasKey .settings "config" }}
{{- fail "recommendedSettings would replace the [[work-queue]] rules in the file of settings.config: turn it off, and copy the settings of `zmesh init` to that file" }}
{{- end }}
{{- $retries := "attempts=20:retry-delay=1s:max-retry-delay=1h:outage=6h" }}
{{- $absence := ternary "7d" "24h" (eq (get .settings "edition" | toString) "2") }}
{{- $own := get .settings "work-queue" | toString }}
{{- $rules := list $own }}
{{- range $selector, $keys := dict "prefix=" $retries "group-prefix=" (print "absence=" $absence ":" $retries) }}
{{- if not (regexMatch (printf "(^|,)\\s*%s(:|,|$)" $selector) $own) }}
{{- $rules = append $rules (print $selector ":" $keys) }}
{{- end }}
{{- end }}
{{- $_ := set .settings "work-queue" (compact $rules | join ",") }}
{{- if and (ge (int .replicas) 3) (not (hasKey .settings "min-copies")) }}
{{- $_ := set .settings "min-copies" "2" }}
{{- end }}
{{- end }}
