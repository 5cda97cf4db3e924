/**
 * Runs every command block of docs/guides/operate-the-store.md on three machines with systemd, and causes the losses
 * that the guide repairs.
 */
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { timeoutMs, until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { BootedHost } from '../../support/hosts/booted-host.ts';
import { bootedHostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { root } from '../../support/readme.ts';
import { missingTools } from '../../support/tools.ts';

const guide = readFileSync(join(root, 'docs/guides/operate-the-store.md'), 'utf8');
const variables = [
  ...(guide.match(/^export .*/gm) ?? []),
  'export ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s',
];

const runScript = (host: BootedHost, script: string) =>
  host.run(['timeout', String(timeoutMs / 1000), 'bash', '-ec', [...variables, script].join('\n')]);

async function runOrExplain(host: BootedHost, script: string): Promise<string> {
  const { code, stdout, stderr } = await runScript(host, script);
  if (code === 0) return stdout.trim();
  const log = await host.sh('journalctl -u flotilla-store -n 15 -o cat');
  throw new Error(`${script}\nexited with ${code} on ${host.name}: ${stdout}${stderr}\n${log}`);
}

async function followSection(section: string, machines: readonly BootedHost[]): Promise<void> {
  for (const [, script = ''] of section.matchAll(/^```sh\n(.*?)^```/gms)) {
    const names = /^# On (.*)/.exec(script)?.[1]?.split(/, | and /);
    const chosen = machines.filter(({ name }) => names?.includes(name));
    if (chosen.length !== names?.length) throw new Error(`this block does not name its machines:\n${script}`);
    const repeat = (host: BootedHost) => until(script, async () => (await runScript(host, script)).code === 0);
    await Promise.all(
      chosen.map((host) => (script.includes('# repeat until') ? repeat(host) : runOrExplain(host, script))),
    );
  }
}

async function allowSsh(from: BootedHost, others: readonly BootedHost[]): Promise<void> {
  await from.sh(`mkdir -p -m 700 ~/.ssh; cd ~/.ssh; ssh-keygen -q -t ed25519 -N '' -f id_ed25519
    echo 'StrictHostKeyChecking accept-new' >config`);
  for (const host of others) {
    appendFileSync(from.path('/etc/hosts'), `${host.address} ${host.name}\n`);
    await host.sh('mkdir -p -m 700 ~/.ssh; echo "$1" >~/.ssh/authorized_keys', await from.sh('cat ~/.ssh/*.pub'));
  }
}

async function loseDisks(machines: readonly BootedHost[]): Promise<void> {
  for (const host of machines) await host.sh('systemctl stop flotilla-store; rm -r /var/lib/flotilla-store/data');
  for (const host of machines) await host.sh('systemctl start --no-block flotilla-store');
  for (const host of machines) {
    const status = () => host.sh('systemctl show flotilla-store --property SubState --value');
    await until(`the empty member ${host.name} has refused to start`, async () => (await status()) === 'auto-restart');
  }
}

void t.test(
  'the guide to operating the store works as written on three machines',
  { skip: bootedHostsMissing() || missingTools('etcdctl') },
  async (t) => {
    const hosts = await openHosts(t);
    const machines = await Promise.all([
      hosts.boot('a', { shared: ['/usr/bin/etcdctl'] }),
      hosts.boot('b'),
      hosts.boot('c'),
    ]);
    const [a, b, c] = machines;
    await allowSsh(a, [b, c]);
    const sections = guide.split(/^## /m).slice(1);
    const follow = async (title: string, voters: number): Promise<void> => {
      const section = sections.shift() ?? '';
      t.equal(section.split('\n')[0], title);
      await followSection(section, machines);
      const check =
        "etcdctl endpoint health --cluster >&2; etcdctl member list | grep -c 'false$'; etcdctl get greeting";
      t.equal(await runOrExplain(a, check), `${voters}\ngreeting\nhello`, title);
    };

    await follow('Set up three members', 3);
    await follow('Monitor it', 3);
    const metrics = await a.sh(
      'node -e "$1"',
      "fetch('http://127.0.0.1:2381/metrics').then((page) => page.text()).then(console.log)",
    );
    for (const name of new Set(guide.match(/\betcd_\w+/g))) t.match(metrics, `# TYPE ${name} `, name);
    await follow('Back it up', 3);
    await loseDisks([c]);
    await follow('Replace a member', 3);
    await loseDisks([b, c]);
    await follow('Recover from a lost quorum', 1);
    await runOrExplain(a, 'etcdctl del greeting');
    await follow('Restore a snapshot', 3);
    await follow('Upgrade', 3);
    await follow('Move from or to etcd', 3);
    t.strictSame(sections, []);
  },
);
