# What names lead to, who can connect, and what a connection survives.
x-server: &server
  image: ${IMAGES}/plain
  deploy: {update_config: &quick {monitor: 200ms}}
services:
  client:
    <<: *server
    command: server client
    networks: [default, shared]
    links: ["db:linked"]
    extra_hosts: ["machine:host-gateway"]
  db:
    <<: *server
    command: server db
    container_name: the-container
    hostname: the-host
    networks:
      default: {aliases: [alias, db.example.com, twin]}
    ports: ["8001:80", "8007:7", {target: 80, published: "8002", host_ip: 127.0.0.1, protocol: tcp}]
    volumes: ["lent:/lent"]
    expose: ["81"]
  web:
    <<: *server
    command: server web ${VERSION:-}
    deploy: {replicas: 2, update_config: *quick}
  # It is healthy only after the story has created /tmp/ready.
  starting:
    <<: *server
    command: server starting
    healthcheck: {test: test -e /tmp/ready, interval: 1s, start_period: 1h}
  hidden:
    <<: *server
    command: server hidden
    scale: 1
    volumes_from: [db]
    networks: [back]
networks:
  back: {internal: true}
  shared: {name: a-shared-one, driver: bridge, attachable: true}
volumes:
  lent: {name: a-lent-one}
