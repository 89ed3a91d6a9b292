# This file has every key that keys.go marks as honoured, each with a value that is not the default.
name: sample
include: [included.yaml]
x-mezzo: {rollback_after_migration: true}
services:
  exposed: {image: exposed, expose: [80]}
  base:
    image: base
    hostname: first
    domainname: example.org
    pull_policy: always
    scale: 2
    network_mode: host
    dns: [192.0.2.53]
    volumes: ["shared:/shared"]
    cpu_quota: 25000
    cpu_period: 50000
    healthcheck: {disable: true}
  child:
    extends: base
  hidden:
    image: hidden
    profiles: [debug]
  built:
    build:
      context: app
      dockerfile: Other.Dockerfile
      target: final
      args: {A: b}
      labels: {a: b}
      network: host
      pull: true
      no_cache: true
      cache_from: [from]
      cache_to: [to]
      tags: [tag]
      shm_size: 1m
      ulimits: {nofile: 5}
      extra_hosts: ["a:192.0.2.1"]
      ssh: [default]
      additional_contexts: {site: site}
      platforms: [linux/arm64]
      secrets: [{source: file, target: id}]
  inline:
    build: {dockerfile_inline: FROM scratch}
    volumes_from: [base]
  process:
    image: process
    command: [a]
    entrypoint: [b]
    user: "1:2"
    working_dir: /w
    group_add: ["3"]
    init: false
    tty: true
    stdin_open: true
    read_only: true
    stop_signal: SIGINT
    stop_grace_period: 1m
    environment: {A: b}
    env_file:
      - {path: conf/vars, format: raw}
      - {path: conf/absent, required: false}
    labels: {a: b}
    label_file: conf/labels
    annotations: {c: d}
    restart: always
    healthcheck: {test: "true", interval: 1s, timeout: 2s, retries: 4, start_period: 5s, start_interval: 6s}
    depends_on:
      base: {condition: service_healthy, required: false, restart: true}
    cpus: 2
    cpu_shares: 512
    cpuset: 0-1
    blkio_config: {weight: 300}
    mem_limit: 2g
    mem_reservation: 1g
    memswap_limit: 3g
    pids_limit: 100
    shm_size: 1m
    ulimits: {nofile: {soft: 5, hard: 6}}
    gpus: [{count: 2}, {driver: cdi, device_ids: [example.com/fpga=0]}]
    privileged: true
    cap_add: [SYS_TIME]
    cap_drop: [CHOWN]
    devices: [/dev/fuse]
    security_opt: [seccomp=unconfined]
    sysctls: {net.core.somaxconn: 1024}
    userns_mode: host
    ipc: private
    cgroup: private
    isolation: default
    runtime: runc
  swarm:
    image: swarm
    deploy:
      replicas: 3
      labels: {a: b}
      endpoint_mode: dnsrr
      restart_policy: {condition: on-failure, delay: 1s, max_attempts: 2, window: 3s}
      placement:
        constraints: [node.labels.disk == ssd]
        preferences: [{spread: node.labels.rack}]
        max_replicas_per_node: 2
      update_config: &update {parallelism: 2, delay: 1s, monitor: 2s, max_failure_ratio: 0.5, failure_action: continue, order: stop-first}
      resources:
        limits: {cpus: "2", memory: 2g, pids: 50}
        reservations:
          cpus: "1"
          memory: 1g
          generic_resources: [{discrete_resource_spec: {kind: licence, value: 2}}]
          devices: [{capabilities: [gpu], count: 2}, {capabilities: [any], driver: cdi, device_ids: [example.com/fpga=0]}]
    x-mezzo:
      autoscale: {min: 2, max: 5, cpu_percent: 50}
      max_unavailable: 2
      update_deadline: 1m
      disk: 1g
      pull_secret: registry
      preemptible: true
      snapshots: {every: 1d, keep: [7d, 4w], max_pause: 2s, failover: true}
      snapshot_hook: {before: prepare, after: [resume, now], timeout: 5m}
  everywhere:
    image: everywhere
    x-mezzo: {cores: 2, https: "every.example:80", redirect_from: www.every.example, affinity: true, request_log: false}
    deploy:
      mode: global
      rollback_config: *update
  front:
    image: front
    ports:
      - {target: 53, published: "5353", protocol: udp, mode: host}
      - {target: 80, published: "8080", host_ip: 127.0.0.1}
    networks:
      named: {aliases: [www], ipv4_address: 192.0.2.7}
      shared:
      host:
    links: ["base:worker"]
    external_links: [elsewhere]
    dns_opt: [ndots:2]
    dns_search: [example.org]
    extra_hosts: ["a:192.0.2.1"]
  store:
    image: store
    tmpfs: /run/state
    volumes:
      - {type: volume, source: named, target: /a, read_only: true, volume: {nocopy: true, subpath: part}}
      - {type: bind, source: /srv, target: /b, bind: {propagation: rslave}}
      - {type: tmpfs, target: /c, tmpfs: {size: 1m, mode: 0o700}}
      - shared:/d
      - bound:/e
    configs: [{source: file, target: /run.sh, mode: 0o555}, {source: content, uid: "7", gid: "8"}, variable, stored]
    secrets: [{source: file, target: /key, uid: "7", gid: "8", mode: 0o400}, variable, stored]
  batch:
    image: batch
    x-mezzo: {schedule: "@daily", time_zone: Asia/Tokyo, overlap: allow, missed: skip, completions: 2, retries: 3, timeout: 1h, history: 4,
      at_most_once: true, disposable_volumes: true,
      ready_ports: [8000], failover: true, preemptible: true}
jobs:
  report:
    image: report
    triggers:
      manual: false
      schedule: [{cron: "0 1 * * *", timezone: Asia/Tokyo, missed_fires: skip}]
networks:
  named: {name: other}
  shared: {external: true}
  host: {driver: bridge, internal: true}
volumes:
  named: {name: other, x-mezzo: {snapshots: {every: 15m, keep: 8, max_pause: 2s, failover: true}}}
  shared: {external: true}
  bound: {driver_opts: {o: bind, device: /srv/bound}}
configs:
  file: {file: conf/app.conf}
  content: {content: text}
  variable: {environment: VALUE}
  stored: {external: true, name: other}
secrets:
  file: {file: conf/key}
  variable: {environment: VALUE}
  stored: {external: true, name: other}
