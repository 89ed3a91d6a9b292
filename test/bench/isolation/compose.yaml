# The victims have reservations, and the hogs have no sizes. IMAGE is replaced for each system.
version: "3.8"
services:
  db:
    image: IMAGE
    command: /postgres/bin/postgres -D /data
    user: app
    volumes: [data:/data]
    network_mode: host
    restart: always
    deploy: {resources: {reservations: {cpus: "0.6", memory: 192m}}}
    x-mezzo: {disk: 512m}
  web:
    image: IMAGE
    command: load serve
    network_mode: host
    restart: always
    deploy: {resources: {reservations: {cpus: "0.6", memory: 256m}}}
  hog1: &hog
    image: IMAGE
    command: load hog
    network_mode: host
    restart: always
    volumes: [scratch1:/scratch]
  hog2:
    <<: *hog
    volumes: [scratch2:/scratch]
volumes:
  data:
  scratch1:
  scratch2:
