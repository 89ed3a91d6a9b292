name: shop
services:
  web:
    image: ${APP}
    command: [/app, web, "${REPORTS}", "${VERSION}"]
    restart: always
    ports: ["8080:80"]
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1/"], interval: 10s}
    deploy: {replicas: 3}
  db:
    image: ${POSTGRES}
    restart: always
    # PostgreSQL would sync a thousand files one by one, at its first start and after each crash. That takes minutes on a busy machine.
    entrypoint:
      - bash
      - -c
      - |
        initdb() { command initdb --no-sync "$$@" && sync --file-system "$$PGDATA"; }
        export -f initdb
        exec entrypoint postgres -c recovery_init_sync_method=syncfs
    environment: {POSTGRES_PASSWORD: opensesame}
    volumes: ["data:/var/lib/postgresql/data"]
  client:
    image: ${APP}
    command: [/app, client, "${REPORTS}"]
    restart: always
    deploy: {mode: global}
  cron:
    image: ${APP}
    command: [/app, job, "${REPORTS}"]
    x-mezzo: {schedule: "@every 10s"}
volumes:
  data:
