# RabbitMQ keeps its data under its host name, which the file does not set.
services:
  rabbitmq:
    image: ${RABBITMQ}
    restart: unless-stopped
    ports: ["15672:15672"]
    volumes: ["data:/var/lib/rabbitmq"]
    environment:
      RELEASE: ${RELEASE}
    healthcheck: # it uses the service's own name
      test: [CMD, bash, -c, "</dev/tcp/rabbitmq/15672"]
      interval: 5s
volumes:
  data:
