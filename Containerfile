# Packs the command of a release:
#
#   scripts/release deb
#   docker build --file Containerfile --tag leasehold target/dist
FROM debian:12-slim
ARG TARGETARCH
# The base image omits /usr/share/doc by default, but the licenses must stay with the command.
RUN --mount=type=bind,target=/dist \
    dpkg --path-include='/usr/share/doc/leasehold/*' --install /dist/leasehold_*_"$TARGETARCH".deb \
    && apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --create-home --home-dir /data leasehold
USER 10001
WORKDIR /data
ENTRYPOINT ["leasehold"]
CMD ["--help"]
