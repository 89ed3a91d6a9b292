# What is left after a crash, a restart, an update, and down with up.
x-quick: &quick {update_config: {monitor: 200ms}, restart_policy: {condition: any, delay: 100ms}}
services:
  keeper:
    image: ${IMAGES}/rich
    user: root
    command: keeper keeper ${VERSION:-}
    deploy: *quick
    volumes: ["named:/named", "/anonymous", "./data:/data", "log:/log"]
    tmpfs: /memory
  follower:
    image: ${IMAGES}/plain
    command: keeper follower
    deploy: *quick
    volumes: ["log:/log"]
    depends_on:
      keeper: {condition: service_started, restart: true}
volumes: {named: , log: }
