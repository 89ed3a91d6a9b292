#!/bin/sh -e
# Runs bash or python if the first argument names one of them. All other arguments are a command of airflow.
case $1 in
airflow | bash | python) exec "$@" ;;
esac
exec airflow "$@"
