/**
 * Tests of `flotilla compose` in a cluster of three machines. The single-machine Compose tests are in
 * `test/e2e/compose/`.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import type { Test } from 'tap';
import type { Host } from '../../support/hosts/host.ts';
import { webImage } from '../workloads/web-image.ts';
import { eventually, stateDirectory } from './machines.ts';

const files = {
  Dockerfile: `FROM ${webImage}\nENV PAGE=built\n`,
  note: 'copied',
  'compose.yaml': `
x-common: &common {image: "${webImage}", restart: always}
services:
  web: {build: ., ports: ["8100:80"], volumes: ["./note:/note:ro", "cache:/cache"], deploy: {mode: global}}
  admin:
    <<: *common
    environment: [PAGE=admin]
    ports: ["127.0.0.1:8101:80"]
    volumes: ["./out:/out"]
  db: {<<: *common, volumes: ["data:/data"], deploy: {placement: {constraints: [node.role == worker]}}}
  scratch: {<<: *common, volumes: [/scratch], stop_grace_period: 0s, deploy: {replicas: 2}}
  plain: {<<: *common, stop_grace_period: 0s}
volumes: {data: , cache: }`,
};

/**
 * Runs a Compose project across three machines, and checks built images, published ports, bind mounts and volumes.
 * @param hosts a server and two workers, all of which have {@link webImage}
 */
export async function testCompose(t: Test, hosts: readonly [Host, Host, Host]): Promise<void> {
  const [a, b] = hosts;
  const directory = '/var/lib/shop';
  mkdirSync(a.path(directory));
  for (const [name, text] of Object.entries(files)) writeFileSync(a.path(`${directory}/${name}`), text);
  const compose = (line: string) => a.sh(`cd ${directory}; flotilla compose ${line} </dev/null`);
  const pageAt = (from: Host, place: string) =>
    from.sh('busybox timeout 3 busybox wget -qO- "$1" || echo nothing', `http://${place}`);

  await compose('up --wait');
  t.equal((await compose('ps -q --status running web')).split('\n').length, 3, 'the built image runs on all nodes');
  for (const { name, address } of hosts)
    await eventually(`the port answers on ${name}`, async () => (await pageAt(a, `${address}:8100`)) === 'built');
  t.equal(await compose('exec --index 3 web cat /note'), 'copied');
  await compose("exec admin sh -c 'echo written > /out/log'");
  t.equal(await a.sh(`cat ${directory}/out/log`), 'written', "a directory of the project is this machine's");

  await eventually('127.0.0.1 answers', async () => (await pageAt(a, '127.0.0.1:8101')) === 'admin');
  t.same([await pageAt(b, `${a.address}:8101`), await pageAt(b, '127.0.0.1:8101')], ['nothing', 'nothing']);
  const pod = await compose('exec admin busybox hostname -i');
  t.equal(await pageAt(b, pod), 'nothing', "nor does the pod's address");
  // A machine on the same network can route packets for 127.0.0.1 to the server. A port published on 127.0.0.1 must not
  // answer them.
  const detour = `127.0.0.1 via ${a.address} dev eth0 src ${b.address} table 7`;
  const rule = 'to 127.0.0.1 ipproto tcp dport 8101 table 7 priority 1';
  await b.sh(`echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet; ip route add ${detour}; ip rule add ${rule}
    ip rule add table local priority 2; ip rule delete priority 0`);
  t.equal(await pageAt(b, '127.0.0.1:8101'), 'nothing', 'not even then');

  await testRetention(t, compose);
  await compose("exec db sh -c 'echo kept > /data/row'");
  await compose('down');
  await compose('up -d db');
  t.equal(await compose('exec db cat /data/row /data/link'), 'kept\nfrom the image', 'data survives down and up');
  await compose('down -v');
  await compose('volumes --prune');
  for (const host of hosts)
    await eventually(`${host.name} has no volumes`, async () => (await host.sh(`ls ${stateDirectory}/volumes`)) === '');
}

async function testRetention(t: Test, compose: (line: string) => Promise<string>): Promise<void> {
  const onBoth = async (script: (index: number) => string): Promise<string[]> => [
    await compose(`exec --index 1 scratch sh -c '${script(1)}'`),
    await compose(`exec --index 2 scratch sh -c '${script(2)}'`),
  ];
  await onBoth((index) => `echo ${index} > /scratch/own`);
  await compose("exec plain sh -c 'echo edited > /in-layer'");
  await compose('stop scratch plain');
  await compose('start scratch plain');
  t.equal(
    await compose('exec plain cat /in-layer'),
    'edited',
    'a stopped replica returns to the machine with its files',
  );
  await compose('up -d --force-recreate scratch');
  t.same(await onBoth(() => 'cat /scratch/own'), ['1', '2'], 'each recreated replica has its own anonymous volume');
}
