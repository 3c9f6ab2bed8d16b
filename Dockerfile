# A node of zmesh:  docker build -t zmesh .  &&  docker run -p 5555:5555 zmesh
FROM rust:1.100-bookworm AS build
# libzmq comes with the crate that needs it, and is built with the C++ compiler of this image.
WORKDIR /src
COPY . .
RUN cargo build --locked --release -p zmesh \
    && packaging/third-party-licenses.py THIRD-PARTY-LICENSES

FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --no-create-home --shell /usr/sbin/nologin zmesh \
    && install -d -o zmesh -m 700 /var/lib/zmesh
COPY --from=build /src/target/release/zmesh /usr/local/bin/zmesh
COPY --from=build /src/LICENSE-* /src/THIRD-PARTY-LICENSES /usr/share/doc/zmesh/
USER zmesh
# Inside a container the network is the container's own: who may reach it is said outside.
ENV ZMESH_BIND=0.0.0.0
# Clients, HTTP and metrics; gossip; data between nodes.
EXPOSE 5555 5556 5557
# For a mesh with a key, set ZMESH_KEY: this check needs it, too.
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s --retries=3 \
    CMD zmesh status --node "${ZMESH_NODE:-127.0.0.1:${ZMESH_PORT:-5555}}"
ENTRYPOINT ["zmesh"]
CMD ["node"]
