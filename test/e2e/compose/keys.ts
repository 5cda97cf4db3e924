/**
 * Tests the compose file keys that need more than a pod spec, by checking what the containers of two projects observe.
 * Each container writes its findings to `./out`.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { type TestProject, openProject } from './project.ts';

/**
 * Shell functions for the containers' scripts. `report NAME` atomically writes its stdin to the file `/out/NAME`.
 * `fetch URL` retries until the URL responds, and prints the response.
 */
const library = `/bin/busybox mkdir /tools; /bin/busybox --install -s /tools; PATH=/tools
report() { cat > /out/$1.new && mv /out/$1.new /out/$1; }
fetch() { until timeout 2 wget -q -O - "$1" 2>/dev/null; do sleep 0.2; done; }
`;

const common = `x-common: &common {image: "base:1", stop_grace_period: 0s, volumes: ["./out:/out", "./scripts:/scripts:ro,z"]}`;

const first = {
  'compose.yaml': `${common}
services:
  vpn:
    <<: *common
    command: sh /scripts/vpn
    volumes: ["./out:/out", "./scripts:/scripts:ro,z", "data:/data"]
    platform: linux
    init: true
    stop_signal: USR1
    stop_grace_period: 10m
    hostname: mail.example.com
    ulimits: {nofile: {soft: 100, hard: 200}, core: 0}
    pids_limit: 500
    tmpfs: /scratch
    sysctls: {net.core.somaxconn: 1234}
    dns_search: ""
    extra_hosts: ["host.docker.internal:host-gateway", "odd_name:192.0.2.9"]
    networks: {default: {ipv4_address: 198.18.7.20}}
  side: {<<: *common, command: sh /scripts/side, network_mode: "service:vpn"}
  offline:
    <<: *common
    command: sh /scripts/offline
    network_mode: none
    deploy: {restart_policy: {condition: any, max_attempts: 1}}
  resolver: {<<: *common, command: sh /scripts/resolver, dns: 127.0.0.53, dns_opt: ["attempts:1"]}
networks: {default: {ipam: {config: [{subnet: 198.18.7.0/24}]}}}
volumes: {data: {name: shared-data}}`,
  'scripts/vpn': `${library}
trap 'echo USR1 | report signal; exit' USR1
echo shared > /data/index.html
httpd -p 80 -h /data
httpd -p 127.0.0.1:81 -h /data
echo nameserver 192.0.2.53 >> /etc/resolv.conf
echo logged > /proc/1/fd/1
echo $(hostname) $(cat /proc/1/comm /proc/sys/net/core/somaxconn) $(ulimit -Sn) $(ulimit -Hn) $(ulimit -Hc) | report vpn
report hosts < /etc/hosts
grep ' /scratch ' /proc/mounts | report tmpfs
while :; do sleep 1000 & wait; done`,
  'scripts/side': `${library}
until grep -q 192.0.2.53 /etc/resolv.conf; do sleep 0.2; done
fetch 127.0.0.1:81 | report side`,
  'scripts/offline': `${library}
echo $(ls /sys/class/net) $(cat /sys/class/net/lo/flags) >> /out/offline`,
  'scripts/resolver': `${library}
(cat /etc/resolv.conf; fetch vpn; fetch first-vpn-1; grep ' vpn$' /etc/hosts) | report resolver
fetch guest | report later`,
};

const second = {
  'compose.yaml': `${common}
services:
  guest:
    <<: *common
    command: sh /scripts/guest
    volumes: ["./out:/out", "./scripts:/scripts:ro", "outer:/data"]
    networks: [outer]
networks: {outer: {external: true, name: first_default}}
volumes: {outer: {external: true, name: shared-data}}`,
  'scripts/guest': `${library}
(cat /data/index.html; fetch vpn; fetch first-vpn-1; fetch 198.18.7.20) | report guest
exec httpd -f -p 80 -h /data`,
};

async function readReport({ directory }: TestProject, name: string): Promise<string> {
  const file = join(directory, 'out', name);
  await until(`a service has reported ${name}`, () => existsSync(file));
  return readFileSync(file, 'utf8');
}

export async function testKeys(t: Test, cluster: Cluster): Promise<void> {
  const [one, two] = [openProject(cluster, 'first'), openProject(cluster, 'second')];
  one.write(first);
  two.write(second);
  const { code, stderr } = await one.run('up -d');
  t.equal(code, 0, 'up succeeds', { stderr });
  t.notMatch(stderr, 'ignored');

  t.equal(
    await readReport(one, 'vpn'),
    'mail.example.com docker-init 1234 100 200 0\n',
    'the process has its settings',
  );
  t.match(await readReport(one, 'hosts'), /^10\.[\d.]+\thost.docker.internal\n192.0.2.9\todd_name$/m);
  t.match(await readReport(one, 'tmpfs'), 'nosuid,nodev,noexec', "a tmpfs has Docker's flags");
  t.equal(await readReport(one, 'side'), 'shared\n', "a service has the other's loopback and resolv.conf");
  t.equal(
    await readReport(one, 'resolver'),
    'nameserver 127.0.0.53\noptions attempts:1\nshared\nshared\n198.18.7.20 vpn\n',
    'a service with its own name server still finds the others',
  );
  const phase = ['get', '-n', 'first', 'stackservice/offline', '-o', 'jsonpath={.status.phase}'];
  await until('offline has ended for good', async () => (await cluster.kubectl(...phase)).stdout, {
    equals: 'Completed',
  });
  t.equal(await readReport(one, 'offline'), 'lo 0x9\n'.repeat(2), 'it had only a loopback, and was restarted once');

  await two.output('up -d');
  t.equal(await readReport(two, 'guest'), 'shared\n'.repeat(4), 'another project has the volume and the network');
  t.equal(await readReport(one, 'later'), 'shared\n', '/etc/hosts gets a service that starts later');

  t.match((await one.run('down -v')).stderr, /shared-data +Kept/, 'a volume that another project uses is not deleted');
  t.equal(await readReport(one, 'signal'), 'USR1\n', 'the init process passes the stop signal on');
  await two.output('down -v');
  t.match((await one.run('down -v')).stderr, /shared-data +Removed/);
}
