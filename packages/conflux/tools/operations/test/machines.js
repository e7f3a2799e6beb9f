// Debian machines in namespaces, on a network that only the test has.
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { directory, root, run, shell, start, until } from './processes.js'

export const HUB = '10.77.0.254'

const layers = path.join(directory, 'layers')
const cgroups = path.join(directory, 'cgroups')
const cgroup = path.join(cgroups, `conflux-test-${process.pid}`)
const programs = path.join(directory, 'bin')
const machines = new Set()

/** The variables with which `ssh` reaches the machines. */
export const ACCESS = { PATH: `${programs}:${process.env.PATH}` }

export function createNetwork() {
  // A layer cannot lie in the file system below it.
  shell(`
    mkdir -p ${layers} ${cgroups} ${programs} /run/netns
    mount -t tmpfs tmpfs ${layers}; mount -t tmpfs tmpfs /run/netns; mount -t cgroup2 cgroup2 ${cgroups}; mkdir ${cgroup}
    ip link add hub type bridge; ip address add ${HUB}/24 dev hub; ip link set hub up
    ssh-keygen -q -t ed25519 -N '' -f ${directory}/id`)
  const options = `-F /dev/null -i ${directory}/id -o UserKnownHostsFile=/dev/null -o StrictHostKeyChecking=no -o LogLevel=ERROR -o BatchMode=yes`
  fs.writeFileSync(path.join(programs, 'ssh'), `#!/bin/sh\nexec /usr/bin/ssh ${options} "$@"\n`, {
    mode: 0o755,
  })
}

export async function removeNetwork() {
  await Promise.all([...machines].map((machine) => machine.destroy()))
  await until('the control groups to be empty', () =>
    shell(`find ${cgroup} -depth -type d -delete 2>/dev/null; echo done`),
  )
  shell(`umount ${layers} ${cgroups}; ip link delete hub`)
}

/** Returns the script that makes a fresh machine of this system. It has no registry, so its npm installs from this system's cache. */
function setupScript() {
  const [cache, registry] = ['cache', 'registry'].map((name) =>
    execFileSync('npm', ['config', 'get', name], { encoding: 'utf8' }).trim(),
  )
  const node = fs.realpathSync(process.execPath)
  const npm = fs.realpathSync(shell('command -v npm').trim())
  return `
    rm -rf /etc/systemd/system/*.wants /lib/systemd/system/*.wants /etc/conflux /opt/conflux /var/lib/conflux /etc/ssh/sshd_config.d /var/lib/caddy/.[a-z]*
    mkdir /etc/systemd/system/multi-user.target.wants
    ln -s /lib/systemd/system/ssh.service /lib/systemd/system/dbus.service /lib/systemd/system/systemd-journald.service /etc/systemd/system/multi-user.target.wants
    ln -sf /lib/systemd/system/multi-user.target /etc/systemd/system/default.target
    echo "127.0.0.1 localhost $(hostname)" > /etc/hosts
    tr -d - < /proc/sys/kernel/random/uuid > /etc/machine-id
    ssh-keygen -A > /dev/null
    echo 'AuthorizedKeysFile /etc/ssh/authorized\nUsePAM yes' > /etc/ssh/sshd_config
    echo '${fs.readFileSync(`${directory}/id.pub`, 'utf8').trim()}' > /etc/ssh/authorized
    for path in ${cache}/_cacache ${node} ${npm} ${root}; do while [ $path != / ]; do path=$(dirname $path); chmod o+x $path; done; done
    rm -f /usr/local/bin/npm; [ ${node} = /usr/local/bin/node ] || ln -sf ${node} /usr/local/bin/node
    echo '#!/bin/sh\nexec ${npm} --offline --registry ${registry} "$@"' > /usr/local/bin/npm; chmod +x /usr/local/bin/npm
    mkdir -p /var/cache/conflux/_cacache; cp -r ${cache}/_cacache/index-v5 /var/cache/conflux/_cacache; chmod -R a+w /var/cache/conflux/_cacache
    ln -s ${cache}/_cacache/content-v2 /var/cache/conflux/_cacache
    # The packed package has no program, and finds the one of its platform in a parent directory.
    ${fs.existsSync(`${root}/../node_modules`) ? `cp -r ${root}/../node_modules /node_modules` : ''}`
}

let created = 0

/** Boots a new machine, and waits for its sshd. */
export async function createMachine() {
  created += 1
  const name = `m${created}`
  const address = `10.77.0.${created}`
  const layer = path.join(layers, name)
  shell(`
    mkdir ${layer}; ip netns add ${name}; ip link add ${name} type veth peer name eth0 netns ${name}; ip link set ${name} master hub up
    ip -n ${name} address add ${address}/24 dev eth0; ip -n ${name} link set eth0 up; ip -n ${name} link set lo up`)
  fs.writeFileSync(path.join(layer, 'setup.sh'), setupScript())
  let system
  const machine = {
    address,
    ssh: `root@${address}`,
    run: async (script, status = 0) =>
      (await run(status, 'ssh', [machine.ssh, script], { env: ACCESS })).stdout,
    async boot() {
      const group = fs.mkdtempSync(path.join(cgroup, name))
      system = start('sh', [path.join(import.meta.dirname, 'boot.sh'), layer, group, name])
      await until(`${name} to boot`, () => machine.run('echo up')).catch((error) =>
        Promise.reject(new Error(`${error.message}\n${system.log}`)),
      )
    },
    /** Kills all processes at once, as a loss of power does. */
    powerOff: () => system.stop(),
    async destroy() {
      machines.delete(machine)
      await machine.powerOff()
      shell(`ip link delete ${name}; ip netns delete ${name}; rm -rf ${layer}/upper ${layer}/state`)
    },
  }
  machines.add(machine)
  await machine.boot()
  return machine
}
