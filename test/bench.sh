#!/usr/bin/env bash
# bench.sh [NAME…] runs the named benchmarks, or all of them:
#   allocator  allocation cycles, with the cluster sizes of Mesos's own benchmarks
#   parts      the benchmarks of the other packages
#   replog     the replicated log, compared with hashicorp/raft, dragonboat, etcd, ZooKeeper
#   launch     the whole system, compared with ctr on the same containerd
#   run        `mezzo run`, compared with another binary in the same run (BASE=/path/to/mezzo, ROUNDS=60); only if it is named
#   api        one master with many agents and readers (AGENTS=1000,10000,40000; ONLY=documents)
#   scale      masters with 10,000 agents: launches, failovers, idle load ("rest")
#              (ONLY=cost prints the CPU time and allocations of each operation; ONLY=failover, AGENTS=1000, ROUNDS=10, CLOSED=1, NO_STANDBY=1)
#   services   10,000 replicas on 1,000 simulated agents: placements, plans, healing, rest
#              (AGENTS=200, ROUNDS=3, PER_NETWORK=500, CLOSED=1)
#   queue      an array of 1,000 short tasks and their CPU time, compared with Slurm (SLOTS=16); the same on simulated agents, and
#              10,000 waiting jobs (AGENTS=1000); only if it is named
#              (ONLY=runc,crun,base,slurm,tuned chooses rows of the first part, and skips the rest; BASE=/path/to/mezzo, TASKS=1000)
#   features   the CPU time of every other feature through the CLI, the API and Python, on a small and a large input, beside the plain
#              tool (ONLY=accounts,compose,services,output,files,images,queue; QUICK=1 leaves out the large inputs;
#              BASE=/path/to/mezzo measures that binary first); only if it is named
#   history    CPU time and allocations of a master and an agent, first new and then with full histories; about 9 minutes, and only
#              if it is named (IDLE=2m, PROFILES=DIR)
#   sharing    the workloads of `make frameworks` on 1,000 simulated agents, with simulated time (AGENTS=5)
#   replay     services and jobs in simulated time, with borrowing on and off, and a failover (TRACES=DIR for a recorded workload, ONLY=reserve,borrow,
#              SEED=2, AGENTS=16; `go doc ./test/bench/replay` describes the files); only if it is named
#   security   launches, calls and /state with and without TLS, logins and ACLs
#   agent      1, 10, 100, 500 containers at once (WAVES=…, RUNTIME=crun), recovery, updates, sweeps
#   network    connecting a task beside the CNI plugins, changing a service, throughput; the masters'
#              cost with 10,000 simulated agents (AGENTS=1000, MASTERS=1, TASKS=10, ROUNDS=1, CLOSED=1)
#              PROFILES=DIR saves profiles of the masters in scale, services, network and page
#   https      the HTTPS proxy beside Caddy: requests per second, latency, CPU time and memory (CADDY=/path/to/caddy, or the one
#              in PATH; ROUNDS=5, WINDOW=1s); only if it is named
#   isolation  PostgreSQL, a request server and the master beside noisy neighbours, in a VM, compared with Docker
#              (DEB=FILE for a ready package; ONLY=mezzo, HOGS=io,memory, WINDOW=20s); only if it is named
#   oversubscription  jobs beside PostgreSQL and a web service, in a VM, compared with Nomad; about 17 minutes, and only if it is named
#              (DEB=FILE; ONLY=mezzo; ALONE=1m WARMUP=45s PERIOD=5m JOB=30s; JOB_MIB=256 FILE_MIB=32; QUICK=1 only shows that it works)
#   peers      the same work for mezzo, Docker Swarm, Nomad and the bare runtime, with limits: in a VM unless this machine has cgroups v2
#              (ONLY=mezzo,swarm, ROWS=idle,start, REPLICAS=50, ROUNDS=2, IMAGE_MIB=256; NO_LIMITS=1 stays on a machine with
#              cgroups v1; BASE=/path/to/mezzo adds another binary; `bin/peersbench -h` lists all names); only if it is named
#   volumes    PostgreSQL with 1 GiB under pgbench: pauses, downtime and bytes sent (ONLY=ext4, SCALE=68); only if it is named
#   default-snapshots  20 GiB, a million files and 200 volumes beside PostgreSQL (ONLY=20GiB, Million or 200Vol); only if it is named
#   page       the web page's API with 10,000 simulated agents: first answers, 100 open pages
#              (AGENTS=1000, ROUNDS=9; STAY=1 keeps an open cluster running for a browser, or for test/integration/browser/measure.mjs)
set -euo pipefail
cd "$(dirname "$0")/.."
bench() { # bench TIME PACKAGE…
	local time=$1
	shift
	go test -run '^$' -bench . -benchmem -benchtime "$time" -timeout 60m "$@" | go run ./test/bench/table ${MARKDOWN:+-markdown}
}
for name in ${*:-allocator parts replog launch api scale services sharing security agent network page}; do
	case $name in
	allocator) GOMAXPROCS=1 bench 10x ./allocator && bench 200ms ./allocator/sorter ;;
	parts) bench 200ms ./api/... ./isolator/... ./master/... ./replog/... ;;
	replog) test/deps.sh native bench && (cd test/bench/replog && go build -o ../../../bin/replogbench . ) && bin/replogbench ${QUICK:+-quick} ;;
	launch) test/deps.sh native && go run ./test/bench ;;
	run) test/deps.sh native && go run ./test/bench/run -base "${BASE:-}" -n "${ROUNDS:-60}" ;;
	api) go build -o bin/apibench ./test/bench/api && bin/apibench -agents "${AGENTS:-1000,10000,40000}" $([ "${ONLY:-}" != documents ] || echo -documents) ;;
	scale) go build -o bin/scalebench ./test/bench/scale && bin/scalebench -agents "${AGENTS:-10000}" -only "${ONLY:-launch,failover,rest}" -rounds "${ROUNDS:-3}" ${CLOSED:+-closed} ${NO_STANDBY:+-no_standby} ${PROFILES:+-profiles "$PROFILES"} ;;
	services) bench 3x ./orchestrator/core && go build -o bin/scalebench ./test/bench/scale && bin/scalebench -agents "${AGENTS:-1000}" -only services -rounds "${ROUNDS:-1}" -per_network "${PER_NETWORK:-0,5}" ${CLOSED:+-closed} ${PROFILES:+-profiles "$PROFILES"} ;;
	queue) test/deps.sh demo queue && go run ./test/bench/queue -slots "${SLOTS:-16}" -tasks "${TASKS:-1000}" -base "${BASE:-}" ${ONLY:+-only "$ONLY"} &&
		if [ -z "${ONLY:-}" ]; then
			go build -o bin/scalebench ./test/bench/scale && bin/scalebench -agents "${AGENTS:-1000}" -only queue ${CLOSED:+-closed}
		fi ;;
	features) test/deps.sh demo && for bin in ${BASE:+"$BASE"} bin/mezzo; do
		echo "== $bin" && python3 -B test/bench/features/main.py --bin "$bin" --only "${ONLY:-}" ${QUICK:+--quick}
	done ;;
	history) test/deps.sh native && go build -o bin/historybench ./test/bench &&
		unshare -n sh -c 'ip link set lo up && exec "$@"' sh bin/historybench -history -idle "${IDLE:-2m}" ${PROFILES:+-profiles "$PROFILES"} ;;
	sharing) go run ./test/bench/sharing -agents "${AGENTS:-1000}" ;;
	replay) go run ./test/bench/replay -traces "${TRACES:-}" -only "${ONLY:-}" -seed "${SEED:-1}" -machines "${AGENTS:-8}" ;;
	security) test/deps.sh native && go run ./test/bench -security -n 100 && go run ./test/bench/scale -agents "${AGENTS:-10000}" -only security ;;
	agent) test/deps.sh native && go build -o bin/agentbench ./test/bench && bin/agentbench -waves "${WAVES:-1,10,100,500}" -runtime "${RUNTIME:-runc}" && bench 1s -bench Sample ./isolator/cgroups2 ;;
	network) test/deps.sh native && go build -o bin/networkbench ./test/bench/network && bin/networkbench && bench 200ms ./network/view ./master/routing &&
		go build -o bin/scalebench ./test/bench/scale && bin/scalebench -agents "${AGENTS:-10000}" -only network -masters "${MASTERS:-3}" -tasks "${TASKS:-3}" -rounds "${ROUNDS:-3}" ${CLOSED:+-closed} ${PROFILES:+-profiles "$PROFILES"} ;;
	https) go build -o bin/httpsbench ./test/bench/https && bin/httpsbench -caddy "${CADDY:-caddy}" -rounds "${ROUNDS:-5}" -window "${WINDOW:-1s}" ;;
	isolation) test/deps.sh isolation && test/e2e/vm/host-deps.sh && { [ -n "${DEB:-}" ] || make dist ARCHS=amd64 MACOS=; } &&
		go run ./test/bench/isolation -deb "${DEB:-$(echo dist/*_amd64.deb)}" ${ONLY:+-only "$ONLY"} ${HOGS:+-hogs "$HOGS"} ${WINDOW:+-window "$WINDOW"} ;;
	oversubscription) test/deps.sh oversubscription && test/e2e/vm/host-deps.sh && programs=$(test/bench/peers/programs.sh) &&
		{ [ -n "${DEB:-}" ] || { make build && TEST_DEB=bin/bench.deb packaging/dist.sh; }; } &&
		go run ./test/bench/oversubscription -deb "${DEB:-bin/bench.deb}" -programs "$programs" ${QUICK:+-alone 10s -warmup 15s -period 75s} \
			${ONLY:+-only "$ONLY"} ${ALONE:+-alone "$ALONE"} ${WARMUP:+-warmup "$WARMUP"} ${PERIOD:+-period "$PERIOD"} ${JOB:+-job "$JOB"} \
			${JOB_MIB:+-job_mib "$JOB_MIB"} ${FILE_MIB:+-file_mib "$FILE_MIB"} ;;
	peers) test/deps.sh peers && CGO_ENABLED=0 go build -o bin/peersbench ./test/bench/peers && programs=$(test/bench/peers/programs.sh) &&
		bin/peersbench -programs "$programs" ${ONLY:+-only "$ONLY"} ${ROWS:+-rows "$ROWS"} -replicas "${REPLICAS:-50}" -rounds "${ROUNDS:-2}" \
			-image "${IMAGE_MIB:-256}" ${BASE:+-base "$BASE"} ${NO_LIMITS:+-no_limits} ${KEEP:+-keep} ;;
	volumes) test/deps.sh native long && MEZZO_TEST_LONG=1 MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$PWD/bin/mezzo go test ./test/integration/volumes -v -count=1 -timeout 0 \
		-run "TestMeasure/${ONLY:-}" -measure "${SCALE:-68}" | tee bin/volumes.log | sed -n 's/.* FIGURE //p; /^ok\|FAIL/p' &&
		bench 1x ./agent/volume/snapshot ;;
	default-snapshots) go test ./agent/volume/operation -run '^$' -bench "Default/${ONLY:-}" -benchtime 1x -timeout 0 | sed -n 's/.*FIGURE //p; /^ok\|FAIL/p' ;;
	page) go build -o bin/scalebench ./test/bench/scale && bin/scalebench -agents "${AGENTS:-10000}" -only page -window 30s -rounds "${ROUNDS:-5}" ${PROFILES:+-profiles "$PROFILES"} $([ -n "${STAY:-}" ] && echo -stay || echo -closed) ;;
	*)
		echo "bench: unknown benchmark $name; choose from allocator, parts, replog, launch, run, api, scale, services, queue, features, history, sharing, replay, security, agent, network, https, isolation, oversubscription, peers, volumes, default-snapshots, page" >&2
		exit 1
		;;
	esac
done
