# One node as the S3 store of an application, in place of MinIO. docs/guide/MINIO.md has the steps, and writes the
# variables to examples/.env. Keep that file: the data in the volume belongs to its cluster key.
services:
  kepler:
    build: ..
    restart: unless-stopped
    stop_grace_period: 60s
    environment:
      NODE_ID: kepler
      ADVERTISE_ADDR: kepler
      HTTP_PORT: "9000"
      CLUSTER_KEY: ${CLUSTER_KEY:?write it to examples/.env}
      API_TOKEN: ${API_TOKEN:?write it to examples/.env}
      S3_ACCESS_KEY: ${S3_ACCESS_KEY:?write it to examples/.env}
      S3_SECRET_KEY: ${S3_SECRET_KEY:?write it to examples/.env}
      S3_BUCKETS: ${S3_BUCKETS:?write it to examples/.env}
    # Port 9000 of the host stays free for MinIO until its data is copied.
    ports: ["127.0.0.1:3000:9000"]
    volumes: ["kepler:/data"]
    # Passes once the key and the buckets exist.
    healthcheck:
      test: ["CMD", "curl", "--fail", "--silent", "http://127.0.0.1:9000/minio/health/ready"]

volumes: {kepler: {}}
