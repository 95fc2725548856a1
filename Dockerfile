# A KeplerFS node with its web UI and the `kepler` command. examples/compose.machine.yaml runs one.
#
#   docker build -t keplerfs .
#
# To skip compiling and use the programs of `make build`, add: --build-context programs=dist

FROM docker.io/library/node:22-bookworm-slim AS ui
WORKDIR /src/frontend
COPY frontend/package.json frontend/package-lock.json frontend/.npmrc ./
RUN npm ci
COPY frontend ./
# The build checks the UI against the node's content security policy.
COPY node/http/src/assets.rs /src/node/http/src/
# The UI includes the guide.
COPY docs /src/docs
RUN npm run build

FROM docker.io/library/rust:1.95-bookworm AS compile
WORKDIR /src
COPY . .
COPY --from=ui /src/frontend/build frontend/build
RUN cargo build --release --locked --bins

FROM scratch AS programs
COPY --from=compile /src/target/release/kepler /src/target/release/kepler-node /

FROM docker.io/library/debian:bookworm-slim
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates curl ffmpeg libheif-examples poppler-utils \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --uid 10001 --user-group --home-dir /data --shell /usr/sbin/nologin kepler \
 && install -d -m 0700 -o kepler -g kepler /data
COPY --from=programs /kepler /kepler-node /usr/local/bin/
COPY packaging/healthcheck /usr/local/bin/kepler-healthcheck
USER 10001:10001
# The login of `kepler` is in the volume, also for a user without a home.
ENV DATA_DIR=/data BIND_ADDR=0.0.0.0 XDG_CONFIG_HOME=/data/.config KEPLER_CONTAINER=yes
VOLUME /data
EXPOSE 3000/tcp 4000/udp 5000/tcp
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD ["kepler-healthcheck"]
CMD ["kepler", "run"]
