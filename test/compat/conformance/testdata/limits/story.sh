up --wait
for service in short long quota; do compose logs --no-log-prefix $service; done
