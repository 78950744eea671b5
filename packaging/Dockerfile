# The image for all services. It contains one program and no shell, and does not run as root. It is built from the archives that
# `make package` writes to target/package, one for each target architecture:
#
#   docker build --file packaging/Dockerfile --tag ullage target/package
#   docker buildx build --platform linux/amd64,linux/arm64 --file packaging/Dockerfile --tag REGISTRY/ullage --push target/package
#
# The build downloads and runs nothing, so any machine can build it for any architecture. packaging/image.sh assembles the contents.
FROM scratch
ARG TARGETARCH
ADD image-${TARGETARCH}.tar.gz /
# A numeric user lets Kubernetes verify `runAsNonRoot`.
USER 65532:65532
WORKDIR /var/lib/ullage
ENTRYPOINT ["/usr/bin/ullage"]
CMD ["--help"]
