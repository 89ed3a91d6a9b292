# When commands start, how often they run, and how they are stopped. Each logs to a file in /log.
x-common: &common
  image: ${IMAGES}/plain
  volumes: ["log:/log"]
  deploy: {update_config: {monitor: 200ms}}
services:
  reader:
    <<: *common
    command: keeper reader
    user: root
  # It fails its check several times before it is ready, like a database that fills its directory.
  slow:
    <<: *common
    command: sh -c 'echo started >>/log/slow; sleep 5; echo ready >>/log/slow; touch /tmp/ready; exec keeper slow-signals'
    working_dir: /home
    environment: {NAME: value}
    healthcheck: {test: 'echo $$PWD $$NAME >/log/check; test -e /tmp/ready', interval: 1s, timeout: 20s, retries: 2}
    stop_signal: SIGUSR1
  migrate:
    <<: *common
    command: sh -c 'echo "after $$(tail -1 /log/slow)" >>/log/migrate'
    depends_on:
      slow: {condition: service_healthy}
  app:
    <<: *common
    command: sh -c 'cat /log/migrate >/log/app; exec keeper app-signals'
    depends_on:
      migrate: {condition: service_completed_successfully}
      optional: {condition: service_started, required: false}
  stubborn:
    <<: *common
    command: sh -c 'trap "echo TERM >>/log/stubborn" TERM; for i in $$(seq 100000); do sleep 0.5; done'
    stop_grace_period: 2s
  succeeds:
    <<: *common
    command: sh -c 'echo run >>/log/succeeds'
  fails:
    <<: *common
    command: sh -c 'echo run >>/log/fails; test $$(wc -l </log/fails) = 2'
    expose: [80] # Without a port, mezzo would run it only once too.
  never:
    <<: *common
    command: sh -c 'echo run >>/log/never; exit 1'
    restart: "no"
  twice:
    <<: *common
    command: sh -c 'echo run >>/log/twice; exit 1'
    restart: on-failure:2
  limited:
    <<: *common
    command: sh -c 'echo run >>/log/limited; exit 1'
    deploy: {restart_policy: {condition: on-failure, max_attempts: 1}}
  always:
    <<: *common
    command: sh -c 'echo run >>/log/always; test $$(wc -l </log/always) = 1 || exec keeper always-signals'
    restart: unless-stopped
  optional:
    <<: *common
    command: sh -c 'echo run >>/log/optional'
    profiles: [debug]
volumes: {log: }
