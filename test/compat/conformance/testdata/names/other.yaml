# Another project, with a name that this project has too. They share a network.
name: other
services:
  twin:
    image: ${IMAGES}/plain
    command: server "of the other project"
    deploy: {update_config: {monitor: 200ms}}
    volumes: ["borrowed:/borrowed:ro"]
    networks:
      shared: {aliases: [guest]}
networks:
  shared: {name: a-shared-one, external: true}
volumes:
  borrowed: {name: a-lent-one, external: true}
