{{- $inPostgres := include "gavel.inPostgres" . }}
{{- if and .Values.lossless (not $inPostgres) }}
{{- fail "lossless is only valid for a log in PostgreSQL" }}
{{- end }}
{{- $surroundings := dict "Values" .Values "witness" (not $inPostgres) "log" (not .Values.log) }}
{{- /* XFS needs 300Mi. An installed StatefulSet keeps its size, since Kubernetes rejects a change. */}}
{{- $witnessSize := "1Gi" }}
{{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name) }}
{{- if eq .metadata.name "witness" }}
{{- $witnessSize = .spec.resources.requests.storage }}
{{- end }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "gavel.labels" . }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ if .Values.log }}{{ int64 .Values.replicas }}{{ else }}1{{ end }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ include "gavel.labels" . }}
  template:
    metadata:
      labels: {{ include "gavel.labels" . }}
    spec:
      {{- include "gavel.pod" . | nindent 6 }}
      # SIGTERM begins an orderly end, and clients repeat their calls, so there is no preStop hook.
      terminationGracePeriodSeconds: {{ int64 .Values.terminationGracePeriodSeconds }}
      {{- if .Values.log }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ include "gavel.labels" . }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ include "gavel.labels" . }}
          {{- end }}
      {{- end }}
      initContainers:
        # A coordinator never makes a log by itself: one that finds none may have lost its memory. This makes the first one,
        # and none in place of a lost one.
        - name: log-init
          args:
            - log
            - init
            - --if-missing
            {{- if .Values.lossless }}
            - --lossless
            {{- end }}
            {{- if $inPostgres }}
            {{- include "gavel.resources" . | trim | nindent 12 }}
            {{- else }}
            - --witness=/var/lib/witness
            {{- end }}
            - {{ include "gavel.data" . | quote }}
          {{- include "gavel.surroundings" $surroundings | nindent 10 }}
      containers:
        - name: gavel
          args:
            - coordinator
            - {{ printf "--data=%s" (include "gavel.data" .) | quote }}
            {{- if not $inPostgres }}
            - --witness=/var/lib/witness
            {{- end }}
            - --grpc=0.0.0.0:7440
            - --http=0.0.0.0:7441
            {{- if .Values.log }}
            - --advertise=$(POD_NAME).{{ .Release.Name }}:7440
            {{- end }}
            {{- include "gavel.resources" . | trim | nindent 12 }}
            {{- if .Values.tlsSecret }}
            - --tls-cert=/etc/gavel/tls/tls.crt
            - --tls-key=/etc/gavel/tls/tls.key
            - --tls-ca=/etc/gavel/tls/ca.crt
            {{- else }}
            - --insecure
            {{- end }}
            {{- if or .Values.access.configMap .Values.access.secret }}
            - --access=/etc/gavel/access/access.yaml
            {{- end }}
            {{- if kindIs "invalid" (dig "silent-client" nil (.Values.settings | default dict)) }}
            {{- with include "gavel.silentClient" . }}
            - --silent-client={{ . }}
            {{- end }}
            {{- end }}
            {{- range $flag, $values := .Values.settings }}
            {{- range kindIs "slice" $values | ternary $values (without (list $values) nil) }}
            {{- /* Helm reads numbers as floats, which print as 1e+06 except in JSON. */}}
            - {{ printf "--%s=%s" $flag (kindIs "string" . | ternary . (toJson .)) | quote }}
            {{- end }}
            {{- end }}
          {{- if .Values.log }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          {{- end }}
          ports:
            - {name: grpc, containerPort: 7440}
            - {name: http, containerPort: 7441}
          # A standby is ready too, or an update would wait for it forever. To gRPC's health service it is not, since
          # clients look there for the owner of the log.
          readinessProbe:
            httpGet: {path: /readyz, port: http{{ if .Values.tlsSecret }}, scheme: HTTPS{{ end }}}
            periodSeconds: 2
            timeoutSeconds: 3
          # Before it answers, a coordinator reads its log.
          startupProbe:
            {{- include "gavel.alive" . | nindent 12 }}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            {{- include "gavel.alive" . | nindent 12 }}
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          {{- include "gavel.surroundings" $surroundings | nindent 10 }}
      {{- with include "gavel.files" . }}
      volumes:
        {{- trim . | nindent 8 }}
      {{- end }}
  {{- if not $inPostgres }}
  volumeClaimTemplates:
    # How far the log has come, as this coordinator has seen it: some hundred bytes, by which it notices that the log was
    # lost or set back. Never restore them together with the log.
    {{- include "gavel.volume" (dict "name" "witness" "size" $witnessSize "class" .Values.storageClass) | nindent 4 }}
    {{- if not .Values.log }}
    {{- include "gavel.volume" (dict "name" "log" "size" .Values.storage "class" .Values.storageClass) | nindent 4 }}
    {{- end }}
  {{- end }}
