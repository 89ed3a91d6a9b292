# The honoured keys whose other values are refused.
services:
  a:
    image: a
    networks: [lan]
    volumes: ["remote:/a", {type: bind, source: ./absent, target: /b, bind: {create_host_path: false}}]
jobs:
  b:
    image: b
    triggers:
      schedule: [{cron: "0 1 * * *", concurrency: queue}]
networks:
  lan: {driver: macvlan}
volumes:
  remote: {driver: plugin}
