# An image with only a node: no shell, no package manager, and a non-root user. Build from the repository root:
#   docker build -f docker/Dockerfile -t kiln .
FROM swift:6.3.1-bookworm AS build
# Package versions come from the base image's Debian release.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends libssl-dev libxxhash-dev \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN scripts/build && scripts/image-tree /image

FROM scratch
COPY --from=build --chown=11211:11211 /image/data /var/lib/kiln
COPY --from=build /image/root /
USER 11211:11211
# Every option of `kiln serve` has an environment variable. In a container the node listens on all addresses, so it
# requires one of: KILN_AUTH_FILE; KILN_TLS_CERT with KILN_TLS_CA and KILN_HTTP_LISTEN=127.0.0.1:31211; or, on a
# trusted network, KILN_INSECURE=true.
ENV PATH=/usr/local/bin:/ SWIFT_BACKTRACE=enable=no KILN_LISTEN=* KILN_HTTP_LISTEN=*:31211
VOLUME ["/var/lib/kiln"]
# Clients, other nodes (TCP and UDP), admin pages.
EXPOSE 11211 21211 21211/udp 31211
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=3s --start-period=5s --retries=3 CMD ["/kiln", "health"]
# Arguments for the memcached image work as they are: -m 1024, or memcached -m 1024.
ENTRYPOINT ["/kiln"]
CMD ["serve"]
