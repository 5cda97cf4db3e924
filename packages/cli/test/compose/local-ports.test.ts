/** Tests how Compose commands check and await the published ports of a local cluster. */
import { exited, running, scriptSession, service, toState } from '../support/scripted-session.ts';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { systemClock } from '@flotilla/base';
import type { ServiceState } from '@flotilla/compose/project';
import { override } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { checkLocalPorts, withPortsReleased } from '@flotilla/compose/commands/session/local-machine';
import { createFastClock } from '../support/clock.ts';

/** Occupies a TCP port and a UDP port, and replaces the system's clock with a simulated one. */
async function occupyPorts(t: Test) {
  const clock = createFastClock();
  for (const name of ['after', 'monotonicMs'] as const) override(t, systemClock, name, clock[name]);
  const [server, socket] = [createServer().listen(0, '127.0.0.1'), createSocket('udp4').bind(0, '127.0.0.1')];
  await Promise.all([once(server, 'listening'), once(socket, 'listening')]);
  t.teardown(() => void [server.close(), socket.close()]);
  const tcp = { published: (server.address() as AddressInfo).port };
  return { clock, tcp, udp: { published: socket.address().port, protocol: 'UDP' } };
}

const web = (port: object, spec = {}) => service('web', 'Running', [running], { ports: [port], ...spec });

void t.test(
  'checkLocalPorts waits for an occupied port, longer after an exit, unless the project holds it',
  async (t) => {
    const { clock, tcp, udp } = await occupyPorts(t);
    const inUse = (port: unknown) =>
      `PORT_IN_USE: port ${String(port)} of service web is in use on this machine: free it, or publish another one`;
    const rival = `PORT_IN_USE: port ${tcp.published} of service web is also published by service old: publish another one`;
    const old = (phase: string, pod: object, spec = {}) => service('old', phase, [pod], { ports: [tcp], ...spec });
    const cases: readonly (readonly [ServiceState, ServiceState[], string | undefined, number])[] = [
      [web(tcp), [], inUse(tcp.published), 3],
      [web(udp), [], inUse(`${udp.published}/udp`), 3],
      [web(tcp), [web(tcp, { stopped: true })], inUse(tcp.published), 3],
      [web(tcp), [service('job', 'Completed', [exited(0)])], inUse(tcp.published), 3],
      [web(tcp), [old('Completed', exited(0)), service('db', 'Running')], inUse(tcp.published), 20],
      [web(tcp), [old('Running', running)], rival, 0],
      [web(tcp), [old('Running', running, { oneOff: {}, ports: [{ ...tcp, hostIP: '0.0.0.0' }] })], rival, 0],
      [web(tcp), [web(tcp), service('v6', 'Running', [], { ports: [{ ...tcp, hostIP: '::' }] })], undefined, 0],
      [web(tcp, { replicas: 0 }), [], undefined, 0],
      [web({ ...tcp, protocol: 'SCTP' }), [old('Running', running)], undefined, 0],
      [web({ target: 80 }), [service('old', 'Running', [], { ports: [{ target: 80 }] })], undefined, 0],
    ];
    for (const [{ object }, before, expected, seconds] of cases) {
      const startMs = clock.monotonicMs();
      const problem = await checkLocalPorts(new Map([['web', object]]), toState(...before)).catch(
        (error: NodeJS.ErrnoException) => `${error.code}: ${error.message}`,
      );
      t.strictSame([problem, Math.round((clock.monotonicMs() - startMs) / 1000)], [expected, seconds]);
    }
  },
);

void t.test(
  'withPortsReleased warns about a port that is still open a minute after its service has ended',
  async (t) => {
    const { clock, tcp } = await occupyPorts(t);
    const { session, followed, lines, listWaits, update } = scriptSession([web(tcp)], { isLocal: true });
    let shown;
    const current = () => ((shown = listWaits()), followed.current());
    t.equal(await withPortsReleased(session, { current }, () => update().then(() => 'result')), 'result');
    t.strictSame(shown, [`the cluster has not closed port ${tcp.published}`]);
    t.strictSame(lines, [`warning: port ${tcp.published} of service web is still in use on this machine`]);
    t.strictSame([clock.monotonicMs() >= 60_000, listWaits()], [true, []]);
  },
);

void t.test(
  'withPortsReleased does not wait for a remote cluster, for SCTP, or for a port that is held again',
  async (t) => {
    const { clock, tcp, udp } = await occupyPorts(t);
    for (const [isLocal, port, after] of [
      [false, tcp, []],
      [true, { ...tcp, protocol: 'SCTP' }, []],
      [true, tcp, [web(tcp), service('dns', 'Running', [], { ports: [udp] })]],
    ] as const) {
      const { session, followed, lines, update } = scriptSession([web(port)], { isLocal });
      await withPortsReleased(session, followed, () => update(...after));
      t.strictSame([clock.monotonicMs(), lines], [0, []]);
    }
  },
);
