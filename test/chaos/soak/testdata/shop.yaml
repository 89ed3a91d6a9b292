name: shop
services:
  web:
    image: upload://web:1
    command: [/app, "${VERSION}", "80"]
    ports: ["8080:80"]
    stop_grace_period: 1m
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1/"], interval: 10s, timeout: 1m, start_period: 1m, start_interval: 1s}
    deploy: {replicas: 3, update_config: {monitor: 2s}}
  db:
    image: upload://postgres:1
    # PostgreSQL would sync a thousand files one by one, at its first start and after each crash. That takes minutes on a busy machine.
    entrypoint:
      - bash
      - -c
      - |
        initdb() { command initdb --no-sync "$$@" && sync --file-system "$$PGDATA"; }
        export -f initdb
        exec entrypoint postgres -c recovery_init_sync_method=syncfs
    environment: {POSTGRES_PASSWORD: opensesame}
    ports: ["5432:5432"]
    stop_grace_period: 1m
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres, -t, "50"], interval: 10s, timeout: 1m, start_period: 10m, start_interval: 2s}
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data:
    name: ${VOLUME}
    x-mezzo: {snapshots: {every: 2m, keep: "3", max_pause: 1m}}
