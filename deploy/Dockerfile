# One image for every process of gavel: coordinator, participant and tools are one static binary.
# Build it from the top of the tree: make image, or docker build -f deploy/Dockerfile -t gavel:dev .

FROM golang:1.26-alpine AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# There is no git in here to ask for it; make image says it.
ARG VERSION=
ARG VERSION_AT=github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build.version
RUN CGO_ENABLED=0 go build -trimpath -ldflags="-s -w -X $VERSION_AT=$VERSION" -o /out/gavel ./cmd/gavel

FROM alpine:3.22
# The folder is made here, with its owner, so that a named volume mounted on it starts with that owner.
# Not every BusyBox has adduser and install; integration/deploy runs this step with one that lacks them.
RUN echo gavel:x:65532: >>/etc/group \
 && echo gavel:x:65532:65532::/home/gavel:/sbin/nologin >>/etc/passwd \
 && mkdir -m 0700 /var/lib/gavel \
 && chown gavel:gavel /var/lib/gavel
COPY --from=build /out/gavel /usr/local/bin/gavel
USER 65532:65532
EXPOSE 7440 7441 7450 7451
# The exec form makes gavel process 1: signals reach it, and the container ends when it does.
ENTRYPOINT ["/usr/local/bin/gavel"]
