# Runs the recipes of docs/operating/by-hand.md as they are written; production.rs cuts them out of the page. Three loopback addresses
# stand for three machines, and the functions below for what only a whole machine has.
# usage: bash production.sh PROGRAM PORT-OF-NODES PORT-OF-HTTP PORT-OF-NGINX PORT-OF-USERS PORT-OF-RECEIVER, in the directory of the recipes
set -euo pipefail
program=$1 nodes=$2 http=$3 web=$4 users=$5 receiver=$6
here=$PWD
machine=1
backup=
export CONFLUX_AT=127.0.0.1:$http
# shellcheck disable=SC2046
trap 'kill -KILL $(jobs -p) 2> /dev/null || true' EXIT

# A recipe as it reads on this machine.
recipe() {
    sed -e "s/10\.0\.0\./127.0.0./g; s/0\.0\.0\.0/127.0.0.$machine/g; s/:7001\b/:$nodes/g; s/:8001\b/:$http/g; s/:3000\b/:$users/g" \
        -e "s#https://\(login\|mail\)\.example#http://127.0.0.1:$receiver#g; s#/opt/shop#$here/$machine/shop#g" \
        -e "s#/etc/conflux#$here/$machine/etc#g; s#/var/lib/conflux#$here/$machine/lib#g" \
        -e "s#/var/backups/conflux#$here/backups#g; s#/usr/local/bin/conflux#$program#g" \
        -e "s#/etc/nginx#$here/nginx#g; s/2026-12-18T031700\.backup/$backup/g" \
        -e "s/\$(POD)/shop-${machine#1}/g; s/shop-\([0-9]\)\.shop:/127.0.0.1\1:/g; s#=/data#=$here/$machine#g" "$here/$1"
}
run() { eval "$(recipe "$1")"; }

conflux() { "$program" "$@"; }
useradd() { :; }
chown() { :; }
install() { mkdir -p "${!#}"; }
runuser() { shift 3; "$@"; }
ssh() { machine=${1##*.}; shift; "$@"; }
rsync() { rm -r "$here/$machine/shop" && cp -r "$3" "$here/$machine/shop"; }
systemctl() {
    case "$1 ${!#}" in
    "enable conflux" | "start conflux") start ;;
    "stop conflux") stop ;;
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
ready() { until curl --silent --fail --output /dev/null "http://$1:$users/readyz"; do sleep 0.1; done; }
all_ready() { for host in 127.0.0.1 127.0.0.2 127.0.0.3; do ready $host; done; }

# Writes build $1 of the application. The method `build` rejects any other number.
build() {
    rm -rf shop
    mkdir -p shop/public/assets
    echo "page $1" > shop/public/index.html
    echo "script $1" > "shop/public/assets/index-BxK3_aZ$1.js"
    cat > shop/app.js << END
export const initialState = { outbox: {}, words: [] }
export const views = { words: ({ state }) => state.words }
export const effects = (state) => state.outbox
export const methods = {
  append: ({ uuid }, word) => ({ type: 'APPEND', id: uuid(), word }),
  build: ({ reject }, number) => (number === $1 ? null : reject('another build')),
}
export const internal = { sent: (context, id) => ({ type: 'SENT', id }) }
export function reduce({ words, outbox }, { type, id, word }) {
  if (type === 'SENT') delete outbox[id]
  if (type !== 'APPEND') return
  words.push(word)
  outbox[id] = { run: 'mail', args: word, method: 'sent' }
}
END
}
serves() { [ "$(curl --silent --fail "http://$1:$users$2")" = "$3" ] || { echo "$1 does not serve '$3' at $2"; return 1; }; }
received() {
    echo "waiting for '$1' in receiver.log"
    until grep -qx "$1" "$here/receiver.log"; do sleep 0.1; done
}

# The receiver of webhooks.
node - "$receiver" > receiver.log << 'END' &
const crypto = require('node:crypto')
const { readFileSync } = require('node:fs')
const { text } = require('node:stream/consumers')
const port = process.argv[2]
require('node:http').createServer(async (request, response) => {
  const { headers } = request
  const body = await text(request)
  const secret = Buffer.from(readFileSync('effect-secret', 'utf8').slice('whsec_'.length), 'base64')
  const signature = crypto.createHmac('sha256', secret).update(`${headers['webhook-id']}.${headers['webhook-timestamp']}.${body}`)
  console.log(headers['webhook-signature'] === `v1,${signature.digest('base64')}` ? 'signed' : 'unsigned', JSON.parse(body).data)
  response.end('null')
}).listen(port, '127.0.0.1', () => console.log('listening'))
END

echo "---- three machines"
run certificates.sh
cd "$here"
cp conflux/effect-secret .
build 1
received listening
for machine in 1 2 3; do
    id=$(echo abc | cut -c $machine)
    mkdir -p $machine/etc
    cp -r shop $machine
    cp conflux/effect-secret conflux/tokens conflux/tls/ca.pem $machine/etc
    cp "conflux/tls/$id.pem" $machine/etc/node.pem
    cp "conflux/tls/$id-key.pem" $machine/etc/node-key.pem
    recipe conflux.toml | sed "s/^id = \"a\"/id = \"$id\"/" > $machine/etc/conflux.toml
    run start.sh
done
machine=1
all_ready
run status.sh
conflux perform append '"first"' --token-file 1/etc/tokens
serves 127.0.0.1 / "page 1"
received "signed first"

if type systemd-analyze > /dev/null; then
    echo "---- the units"
    mkdir units
    for unit in conflux.service conflux-backup.service conflux-backup.timer; do recipe $unit > units/$unit; done
    systemd-analyze verify units/*
fi

echo "---- nginx"
mkdir -p nginx
openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=ops.example -addext subjectAltName=DNS:ops.example \
    -keyout nginx/ops.example-key.pem -out nginx/ops.example.pem 2> /dev/null
recipe nginx.conf | sed "s/listen 443/listen 127.0.0.1:$web/" > nginx/conflux.conf
temporary=$(for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $here/nginx/$kind;"; done)
echo "pid $here/nginx/nginx.pid; events {} http { access_log off; $temporary include $here/nginx/conflux.conf; }" > nginx/main
nginx -p "$here/nginx" -e "$here/nginx/log" -c "$here/nginx/main" -g 'daemon off;' &
proxy=$!
ask() {
    curl --silent --show-error --cacert nginx/ops.example.pem --resolve "ops.example:$web:127.0.0.1" \
        --header "authorization: Bearer $(sed -n 's/^perform //p' 1/etc/tokens)" "https://ops.example:$web$1" "${@:2}"
}
until ask /readyz 2> /dev/null; do sleep 0.1; done
ask /perform --fail --json '{"method": "append", "args": ["second"], "request_id": "order-17"}'
# Without buffering, events are there before the connection ends.
ask '/subscribe?from=0' --no-buffer > events 2> /dev/null &
until grep -qs second events; do sleep 0.1; done
kill $proxy
# A restored cluster sends no effects, so the backup must have none open.
state='{"outbox":{},"words":["first","second"]}'
until conflux state --token-file 1/etc/tokens | grep -F "$state"; do sleep 0.1; done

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

echo "---- a rolling deploy"
all_ready
build 2
run rolling.sh
machine=1
until conflux perform build 2 --token-file 1/etc/tokens; do sleep 0.1; done
for host in 127.0.0.1 127.0.0.2 127.0.0.3; do
    [ "$(conflux state --token-file 1/etc/tokens --at $host:"$http")" = "{\"index\":5,\"state\":$state}" ]
    serves $host / "page 2"
    for number in 1 2; do serves $host /assets/index-BxK3_aZ$number.js "script $number"; done
done
for machine in 1 2 3; do stop; done

echo "---- the pods of Kubernetes"
kubectl() {
    case $1 in
    create)
        for machine in 10 11 12; do
            mkdir -p "$here/$machine/etc"
            for flag in "${@:5}"; do find "${flag#--from-file=}" -type f -exec cp {} "$here/$machine/etc" \;; done
            chmod 440 "$here/$machine"/etc/*
        done
        ;;
    apply)
        machine=10
        pod
        until curl --silent --fail --output /dev/null "http://127.0.0.10:$users/healthz"; do sleep 0.1; done
        # By its defaults, Kubernetes starts no second pod before the first is ready.
        if curl --silent --fail "http://127.0.0.10:$users/readyz"; then echo "one node of three is ready"; return 1; fi
        for machine in 11 12; do pod; done
        ;;
    esac
}
pod() {
    cp -r "$here/shop" "$here/$machine"
    mapfile -t flags < <(recipe shop.yaml | sed -n 's/ *#.*//; s/^ *- \(--[a-z].*\)/\1/p')
    "$program" node "$here/$machine/shop/app.js" "${flags[@]}" 2>> "$here/$machine/log" &
    echo $! > "$here/$machine/pid"
}
mkdir pods
cd pods
run secret.sh
for host in 127.0.0.10 127.0.0.11 127.0.0.12; do ready $host; serves $host / "page 2"; done
cp effect-secret "$here"
conflux perform append '"third"' --token-file "$here/10/etc/tokens" --at 127.0.0.10:"$http"
received "signed third"
