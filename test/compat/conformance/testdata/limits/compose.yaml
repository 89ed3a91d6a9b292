# The limits that a command finds in its cgroup, of version 1 or 2. test/e2e runs this file too, with its own image.
x-common: &common
  image: ${IMAGES}/plain
  network_mode: none
  restart: always
  command:
    - sh
    - -c
    - |
      cd /sys/fs/cgroup
      if [ -e memory.max ]; then
        memory=$$(cat memory.max) swap=$$(cat memory.swap.max) pids=$$(cat pids.max)
        read quota period <cpu.max
      else
        memory=$$(cat memory/memory.limit_in_bytes) pids=$$(cat pids/pids.max)
        swap=$$(($$(cat memory/memory.memsw.limit_in_bytes) - memory))
        quota=$$(cat cpu/cpu.cfs_quota_us) period=$$(cat cpu/cpu.cfs_period_us)
      fi
      case $$quota in max | -1) cpu=max ;; *) cpu=$$((quota * 100 / period)) ;; esac
      echo "$$NAME, memory: $$memory"
      echo "$$NAME, swap: $$swap"
      echo "$$NAME, percent of a CPU: $$cpu"
      echo "$$NAME, processes: $$pids"
      if [ $$NAME = short ]; then echo "$$NAME, CPUs: $$(awk '/^Cpus_allowed_list/ { print $$2 }' /proc/self/status)"; fi
      touch /tmp/done
      exec sleep 100000
  healthcheck: {test: test -e /tmp/done, interval: 2s, timeout: 5m, start_period: 10m}
  stop_signal: SIGKILL
services:
  short:
    <<: *common
    environment: {NAME: short}
    cpus: 0.5
    cpuset: "0"
    mem_limit: 64m
    mem_reservation: 32m
    memswap_limit: 96m
    pids_limit: 50
  long:
    <<: *common
    environment: {NAME: long}
    memswap_limit: 48m
    deploy:
      resources:
        limits: {cpus: "0.8", memory: 48m, pids: 60}
        reservations: {memory: 16m}
  quota:
    <<: *common
    environment: {NAME: quota}
    cpu_quota: 15000
    cpu_period: 50000
    mem_limit: 32m
    memswap_limit: 32m
    pids_limit: 40
