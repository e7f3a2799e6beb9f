# Runs the recipes of docs/operating/production.md as they are written; production.rs cuts them out of the page. Three loopback addresses
# stand for three machines, and the functions below for what only a whole machine has.
# usage: bash production.sh PROGRAM PORT-OF-NODES PORT-OF-HTTP PORT-OF-NGINX, in the directory of the recipes
set -euo pipefail
program=$1 nodes=$2 http=$3 web=$4
here=$PWD
machine=1
backup=
export CONFLUX_AT=127.0.0.1:$http
# shellcheck disable=SC2046
trap 'kill -KILL $(jobs -p) 2> /dev/null || true' EXIT

# A recipe as it reads on this machine.
recipe() {
    sed -e "s/10\.0\.0\./127.0.0./g; s/0\.0\.0\.0/127.0.0.$machine/g; s/:7001/:$nodes/g; s/:8001/:$http/g" \
        -e "s#/etc/conflux#$here/$machine/etc#g; s#/var/lib/conflux#$here/$machine/lib#g" \
        -e "s#/var/backups/conflux#$here/backups#g; s#/usr/local/bin/conflux#$program#g" \
        -e "s#/etc/nginx#$here/nginx#g; s/2026-12-18T031700\.backup/$backup/g" \
        -e "s/\$(POD)/words-${machine#1}/g; s/words-\([0-9]\)\.words:/127.0.0.1\1:/g; s#=/data#=$here/$machine#g" "$here/$1"
}
run() { eval "$(recipe "$1")"; }

conflux() { "$program" "$@"; }
useradd() { :; }
chown() { :; }
install() { mkdir -p "${!#}"; }
runuser() { shift 3; "$@"; }
ssh() { machine=${1##*.}; shift; "$@"; }
systemctl() {
    case "$1 ${!#}" in
    "enable conflux" | "start conflux") start ;;
    "stop conflux") stop ;;
    "restart conflux") stop; start ;;
    "enable conflux-backup.timer") eval "$(recipe conflux-backup.service | sed -n 's/^ExecStart=//p' | sed 's/%%/%/g')" ;;
    *) echo "systemctl $*: not supported by this stub"; return 1 ;;
    esac
}
start() {
    $(recipe conflux.service | sed -n 's/^ExecStart=//p') 2>> "$here/$machine/log" &
    echo $! > "$here/$machine/pid"
}
stop() {
    kill "$(cat "$here/$machine/pid")"
    wait "$(cat "$here/$machine/pid")"
}
ready() { until curl --silent --fail --output /dev/null "http://$1:$http/readyz"; do sleep 0.1; done; }
all_ready() { for host in 127.0.0.1 127.0.0.2 127.0.0.3; do ready $host; done; }

echo "---- three machines"
run certificates.sh
cd "$here"
for machine in 1 2 3; do
    id=$(echo abc | cut -c $machine)
    mkdir -p $machine/etc
    cp app.js conflux/tokens conflux/tls/ca.pem $machine/etc
    cp "conflux/tls/$id.pem" $machine/etc/node.pem
    cp "conflux/tls/$id-key.pem" $machine/etc/node-key.pem
    recipe conflux.toml | sed "s/^id = \"a\"/id = \"$id\"/" > $machine/etc/conflux.toml
    run start.sh
done
machine=1
all_ready
run status.sh
conflux perform append '"first"' --token-file 1/etc/tokens

if type systemd-analyze > /dev/null; then
    echo "---- the units"
    mkdir units
    for unit in conflux.service conflux-backup.service conflux-backup.timer; do recipe $unit > units/$unit; done
    systemd-analyze verify units/*
fi

echo "---- nginx"
mkdir -p nginx
openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=words.example -addext subjectAltName=DNS:words.example \
    -keyout nginx/words.example-key.pem -out nginx/words.example.pem 2> /dev/null
recipe nginx.conf | sed "s/listen 443/listen 127.0.0.1:$web/" > nginx/conflux.conf
temporary=$(for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $here/nginx/$kind;"; done)
echo "pid $here/nginx/nginx.pid; events {} http { access_log off; $temporary include $here/nginx/conflux.conf; }" > nginx/main
nginx -p "$here/nginx" -e "$here/nginx/log" -c "$here/nginx/main" -g 'daemon off;' &
proxy=$!
ask() {
    curl --silent --show-error --cacert nginx/words.example.pem --resolve "words.example:$web:127.0.0.1" \
        --header "authorization: Bearer $(sed -n 's/^perform //p' 1/etc/tokens)" "https://words.example:$web$1" "${@:2}"
}
until ask /readyz 2> /dev/null; do sleep 0.1; done
ask /perform --fail --json '{"method": "append", "args": ["second"], "request_id": "order-17"}'
# Without buffering, events are there before the connection ends.
ask '/subscribe?from=0' --no-buffer > events 2> /dev/null &
until grep -q second events; do sleep 0.1; done
kill $proxy

echo "---- restoring a backup"
run timer.sh
backup=$(basename "$here"/backups/*.backup)
for machine in 1 2 3; do run aside.sh; done
machine=1
run restore.sh
ready 127.0.0.1
for machine in 2 3; do start; done
machine=1
run votes.sh

echo "---- restoring copies of data directories"
all_ready
for machine in 1 2 3; do
    stop
    cp -a $machine/lib/data $machine/copy
    rm -r $machine/lib/data
done
machine=1
mv 1/copy 1/lib/data
run look.sh
run recover.sh
for machine in 2 3; do start; done

echo "---- a rolling restart"
all_ready
run rolling.sh
machine=1
for host in 127.0.0.1 127.0.0.2 127.0.0.3; do
    [ "$(conflux state --linearizable --token-file 1/etc/tokens --at $host:"$http")" = '{"index":2,"state":["first","second"]}' ]
done
for machine in 1 2 3; do stop; done

echo "---- the pods of Kubernetes"
kubectl() {
    case $1 in
    create) for machine in 10 11 12; do mkdir -p "$here/$machine/etc" && cp tls/* tokens "$here/$machine/etc"; done ;;
    apply)
        machine=10
        pod
        until curl --silent --output /dev/null "http://127.0.0.10:$http/healthz"; do sleep 0.1; done
        # By its defaults, Kubernetes starts no second pod before the first is ready.
        if curl --silent --fail "http://127.0.0.10:$http/readyz"; then echo "one node of three is ready"; return 1; fi
        for machine in 11 12; do pod; done
        ;;
    esac
}
pod() {
    # shellcheck disable=SC2046
    "$program" node "$here/app.js" $(recipe words.yaml | sed -n 's/ *#.*//; s/^ *- \(--[a-z].*\)/\1/p') 2>> "$here/$machine/log" &
    echo $! > "$here/$machine/pid"
}
mkdir pods
cd pods
run secret.sh
for host in 127.0.0.10 127.0.0.11 127.0.0.12; do ready $host; done
