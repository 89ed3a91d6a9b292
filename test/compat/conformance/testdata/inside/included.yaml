services:
  privileged:
    extends: {file: base.yaml, service: base}
    cap_add: [SYS_ADMIN]
    security_opt: [seccomp=unconfined, apparmor=unconfined]
    userns_mode: host
    ipc: private
    cgroup: private
    runtime: runc
    isolation: default
    environment: {PARTS: powers}
    devices: ["/dev/zero:/dev/renamed"]
