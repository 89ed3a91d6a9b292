# What a command sees in its container.
version: "3"
include: [included.yaml]
services:
  plain:
    image: ${IMAGES}/plain
    command: probe one "two words" $$HOME
    environment: {PARTS: powers files names defaults}
  # All settings come from the image.
  rich:
    image: ${IMAGES}/rich
    environment: {PARTS: powers files, PATHS: /declared /home/app /seeded /run/secrets/key /named, REPLACED: file}
    volumes: ["unowned:/named", "shared:/nowhere"]
    secrets: [key]
  # The file overrides the image, and sets the keys of the process.
  keys:
    image: ${IMAGES}/rich
    entrypoint: [probe]
    user: "1234"
    group_add: [extra, "77"]
    working_dir: /new/dir
    init: true
    tty: true
    stdin_open: true
    read_only: true
    hostname: first
    domainname: example.org
    labels: {a: b}
    env_file: [vars, {path: raw, format: raw}, {path: absent, required: false}]
    environment:
      PARTS: files names
      PATHS: /dev/shm /new/dir /run/state /run/sized
      BOTH: environment
      EMPTY: ""
      UNSET:
      IMAGE:
      FROM_DOTENV:
      DEFAULT: ${MISSING:-default}
    shm_size: 16m
    tmpfs: [/run/state, "/run/sized:size=1m,mode=700,uid=1234,exec"]
    ulimits: {nofile: 600, core: {soft: 0, hard: 1024}}
    sysctls: {net.core.somaxconn: 777, kernel.shmmni: 999}
    extra_hosts: ["extra:192.0.2.7", "extra6:2001:db8::7"]
    dns_search: [one.example, two.example]
    dns_opt: ["ndots:2"]
  mounts:
    image: ${IMAGES}/plain
    command: [probe]
    init: false
    stdin_open: true
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, NET_ADMIN]
    security_opt: ["no-new-privileges:true"]
    dns: [192.0.2.53]
    environment:
      PARTS: powers
      PATHS: >-
        /seeded /declared /home/app /readonly /anonymous /conf /app.conf /data /missing /memory /tmp /host /bound
        /run/secrets/key /owned.key /run/secrets/variable /file /variable /etc/inline.conf
    volumes:
      - seeded:/seeded
      - {type: volume, source: empty, target: /declared, volume: {nocopy: true}}
      - home:/home/app
      - seeded:/readonly:ro
      - /anonymous
      - ./conf:/conf:ro
      - ./conf/app.conf:/app.conf
      - ./data:/data
      - ./missing:/missing
      - {type: tmpfs, target: /memory, tmpfs: {size: 2m, mode: 0o750}}
      - {type: tmpfs, target: /tmp}
      - {type: bind, source: /run/conformance, target: /host, read_only: true, consistency: cached, bind: {create_host_path: false}}
      - bound:/bound
    secrets: [key, variable, {source: variable, target: /owned.key, uid: "999", gid: "998", mode: 0o400}]
    configs: [file, variable, {source: inline, target: /etc/inline.conf, uid: "999", gid: "998", mode: 0o440}]
  # It starts after rich has created the volume, at a path that the image lacks.
  host:
    image: ${IMAGES}/plain
    command: [probe]
    user: app:extra
    network_mode: host
    environment: {PARTS: names}
    volumes: ["shared:/seeded"]
    depends_on: [rich]
volumes:
  seeded:
  empty:
  home:
  unowned:
  shared:
  bound: {driver: local, driver_opts: {type: none, o: bind, device: /run/conformance}}
secrets:
  key: {file: key}
  variable: {environment: FROM_DOTENV}
configs:
  file: {file: conf/app.conf}
  variable: {environment: FROM_DOTENV}
  inline: {content: "inline ${FROM_DOTENV}"}
