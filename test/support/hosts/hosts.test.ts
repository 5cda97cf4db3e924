/**
 * Checks that the faults that test hosts simulate, such as partitions and power loss, really take effect. Otherwise a
 * test that relies on them could pass without proving anything.
 */
import { readFileSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { Host } from './host.ts';
import { hostsMissing, openHosts } from './hosts.ts';

await t.test('the faults that test hosts simulate take effect', { skip: hostsMissing() }, async (t) => {
  const hosts = await openHosts(t);
  const [a, b, c] = await Promise.all([
    hosts.add('a', { diskMegabytes: 64, movableClock: true }),
    hosts.add('b'),
    hosts.add('c', { segment: 1 }),
  ]);
  for (const host of [a, b, c]) await host.sh('busybox httpd -p 80 -h /etc');
  const fetch = async (from: Host, to: Host, seconds: number) =>
    (await from.run(['curl', '-s', '--connect-timeout', `${seconds}`, `${to.address}/hostname`])).stdout.trim();
  const reaches = async (from: Host, to: Host) => (await fetch(from, to, 60)) === to.name;
  const isCutOff = async (from: Host, to: Host) => (await fetch(from, to, 0.2)) === '';

  await t.test('partitions and blocked ports between test hosts drop packets until they are healed', async (t) => {
    const heal = await hosts.partition([a], [b, c], { oneWay: true });
    t.same(await Promise.all([isCutOff(a, b), isCutOff(a, c), reaches(b, c)]), [true, true, true]);
    await heal();
    const unblock = await hosts.blockPort(b, 'tcp', 80);
    t.same(await Promise.all([isCutOff(a, b), isCutOff(c, b), reaches(a, c)]), [true, true, true]);
    await unblock();
    t.ok(await reaches(a, b));
  });

  await t.test('a paused test host does not respond until it is resumed', async (t) => {
    const resume = await b.pause();
    t.ok(await isCutOff(a, b));
    await resume();
    t.ok(await reaches(a, b));
  });

  await t.test("a test host's address can be changed, its clock shifted, and its disk filled", async (t) => {
    await a.changeAddress('192.0.2.99');
    t.ok(await reaches(c, a));
    a.shiftClock(86_400);
    t.ok(Number(await a.sh('node -p "Date.now()"')) > Date.now() + 80_000_000);
    const empty = await a.fillDisk();
    await t.rejects(a.sh('head -c 100000 /dev/zero >/var/lib/file'), /No space left/);
    await empty();
  });

  await t.test('a test host that loses power keeps only the data that was synced to disk', async (t) => {
    const daemon = b.start(['sleep', '1000']);
    await until('the daemon runs', () => b.pids().includes(daemon.pid() ?? 0));
    await b.sh('cd /var/lib; echo kept >synced; touch unsynced; sync synced unsynced .; echo lost >unsynced');
    await b.powerOff();
    await daemon.exited;
    await b.powerOn();
    t.same(
      ['synced', 'unsynced'].map((name) => readFileSync(b.path(`/var/lib/${name}`), 'utf8')),
      ['kept\n', ''],
    );
  });
});
