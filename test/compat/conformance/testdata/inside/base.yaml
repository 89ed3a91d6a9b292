services:
  base:
    image: ${IMAGES}/plain
    command: [probe]
    network_mode: none
    healthcheck: {disable: true}
    environment: {INHERITED: "yes"}
