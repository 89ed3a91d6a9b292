name: shop
services:
  web:
    image: ${NGINX}
    restart: always
    ports: ["8080:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [app]
    healthcheck:
      test: ["CMD", "bash", "-c", ": </dev/tcp/127.0.0.1/80"]
    deploy: {replicas: 2}
  app:
    image: ${BUSYBOX}
    restart: always
    command: /app
    volumes: ["./server:/app:ro"]
    environment:
      PASSWORD: ${PASSWORD}
      VERSION: ${VERSION}
    healthcheck:
      test: wget -qO- http://127.0.0.1:3000/health
    depends_on:
      cache: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
    deploy: {replicas: 3}
  migrate:
    image: ${BUSYBOX}
    command: /app migrate
    volumes: ["./server:/app:ro"]
    environment:
      PASSWORD: ${PASSWORD}
    depends_on:
      db: {condition: service_healthy}
  cache:
    image: ${REDIS}
    restart: always
    command: redis-server --protected-mode no
    volumes: ["cache:/data"]
  db:
    image: ${POSTGRES}
    restart: always
    environment:
      POSTGRES_PASSWORD: ${PASSWORD}
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready -h 127.0.0.1
      start_period: 2m
volumes:
  cache:
  db:
