name: shop
services:
  web:
    image: upload://busybox:1
    command: sh -c 'echo hello >/tmp/index.html; exec httpd -f -v -p 80 -h /tmp'
    init: true
    deploy: {replicas: 2, update_config: {monitor: 1s}}
    x-mezzo: {https: "shop.localhost:80"}
  db:
    image: upload://postgres:1
    entrypoint: # see shop.yaml
      - bash
      - -c
      - |
        initdb() { command initdb --no-sync --wal-segsize=1 "$$@" && sync --file-system "$$PGDATA"; }
        export -f initdb
        exec entrypoint postgres -c recovery_init_sync_method=syncfs
    environment: {POSTGRES_PASSWORD: opensesame}
    ports: ["5432:5432"]
    stop_grace_period: 1m
    volumes: ["data:/var/lib/postgresql/data"]
  nightly:
    image: upload://postgres:1
    entrypoint: [bash, -c, "until psql -h db -U postgres -c 'update nights set n = n + 1'; do sleep 1; done"]
    environment: {PGPASSWORD: opensesame}
    x-mezzo: {schedule: "30 2 * * *", retries: 2}
volumes:
  data:
    x-mezzo: {snapshots: {every: 1d, keep: "3,4w", max_pause: 1m}}
