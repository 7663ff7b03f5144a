{{/* The labels by which services, budgets and rules find the pods. They must never change. */}}
{{- define "gavel.labels" -}}
{app.kubernetes.io/name: gavel, app.kubernetes.io/instance: {{ .Release.Name }}}
{{- end }}

{{/* Where the log is, for the program. */}}
{{- define "gavel.data" -}}
{{ .Values.log | default "/var/lib/gavel" }}
{{- end }}

{{/* Not empty if the log is in PostgreSQL. Its witnesses are in the databases, so the pods have no volumes. */}}
{{- define "gavel.inPostgres" -}}
{{ if and .Values.log (not (hasPrefix "etcd://" .Values.log)) }}true{{ end }}
{{- end }}

{{/*
The default of --silent-client. A first installation gets 5s, and an upgrade keeps what the release had. The Service stores
the value, because some upgrades delete the StatefulSet. `helm template` calls every run an installation, so it gets no
default: without a cluster, lookup does not even return an empty list. Helm lists Secrets anyway to find its releases,
so that test needs no further permission.
*/}}
{{- define "gavel.silentClient" -}}
{{- with lookup "v1" "Service" .Release.Namespace .Release.Name }}
{{- dig "metadata" "annotations" "gavel/default-silent-client" "" . }}
{{- else }}
{{- if and .Release.IsInstall (lookup "v1" "Secret" .Release.Namespace "") }}5s{{ end }}
{{- end }}
{{- end }}

{{/* The flags that name the databases. */}}
{{- define "gavel.resources" -}}
{{- range $name, $url := .Values.databases }}
{{- /* With --reuse-values, Helm passes on the null that has removed an entry. */}}
{{- if $url }}
- {{ printf "--resource=%s=%s" $name $url | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* Where each pod runs, and as which user. */}}
{{- define "gavel.pod" -}}
automountServiceAccountToken: {{ .Values.access.serviceAccountToken | default false }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {name: {{ quote . }}}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* The volumes with certificates and rights. */}}
{{- define "gavel.files" -}}
{{- with .Values.tlsSecret }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- if and .Values.access.configMap .Values.access.secret }}
{{- fail "access: set configMap or secret, not both" }}
{{- end }}
{{- with .Values.access.configMap }}
- name: access
  configMap: {name: {{ quote . }}}
{{- end }}
{{- with .Values.access.secret }}
- name: access
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{/* What the program is given in each container, but for its arguments. .witness and .log select the claims. */}}
{{- define "gavel.surroundings" -}}
image: {{ quote .Values.image }}
{{- with .Values.databaseSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
{{- if .witness }}
  - {name: witness, mountPath: /var/lib/witness}
{{- end }}
{{- if .log }}
  - {name: log, mountPath: /var/lib/gavel}
{{- end }}
{{- if .Values.tlsSecret }}
  - {name: tls, mountPath: /etc/gavel/tls, readOnly: true}
{{- end }}
{{- if or .Values.access.configMap .Values.access.secret }}
  - {name: access, mountPath: /etc/gavel/access, readOnly: true}
{{- end }}
{{- end }}

{{/* The question whether the process answers. A kubelet speaks gRPC in plain text only. */}}
{{- define "gavel.alive" -}}
{{- if .Values.tlsSecret -}}
httpGet: {path: /livez, port: http, scheme: HTTPS}
{{- else -}}
grpc: {port: 7440}
{{- end }}
{{- end }}

{{/* A volume for one coordinator: its name, and its size. */}}
{{- define "gavel.volume" -}}
- metadata:
    name: {{ .name }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .class }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests: {storage: {{ .size }}}
{{- end }}
