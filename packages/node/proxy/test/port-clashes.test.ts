/**
 * Tests how the proxy detects that a Service's port is in use by another program on the machine, and how it reads the
 * bound ports from /proc/net.
 */
import type { Service } from '@flotilla/api';
import { createManualClock, silentLogger } from '@flotilla/base';
import { type Protocol, createPortClashes, readBoundPorts } from '@flotilla/proxy';
import t from 'tap';

const owner: Service = { apiVersion: 'v1', kind: 'Service', metadata: { name: 'web', uid: 'web' }, spec: {} };
const [own, foreign] = ['203.0.113.1', '203.0.113.2'];

/**
 * Creates a port conflict detector for a fake machine. Each address added to `bound` simulates a program that listens
 * there on port 22.
 */
function openMachine({ servesBySockets = false } = {}) {
  const [clock, bound, messages] = [createManualClock(), new Set<string>(), [] as string[]];
  const clashes = createPortClashes({
    reservedPorts: ['6443/TCP'],
    nodeAddresses: [own],
    servesBySockets,
    onDenied: (_, { message }) => messages.push(message),
    onChange: () => undefined,
    readPorts: () => new Map([[22, [...bound]]]),
    clock,
    logger: silentLogger,
  });
  const isServed = ({
    host = own,
    port = 22,
    protocol = 'TCP' as Protocol,
    isAtFurtherAddress = false,
  } = {}): boolean => clashes.findClashes([{ protocol, host, port, owner, isAtFurtherAddress }]).size === 0;
  return { clock, bound, messages, isServed };
}

t.test(
  "a Service port conflicts with a host socket bound to the Service's IP, or with a wildcard socket if that IP belongs to the machine",
  async (t) => {
    const cases = [
      [own, own, false],
      ['0.0.0.0', own, false],
      ['::', own, false],
      ['127.0.0.1', own, true],
      [foreign, own, true],
      ['0.0.0.0', foreign, true],
    ] as const;
    for (const [socket, host, expected] of cases) {
      const { bound, isServed } = openMachine();
      bound.add(socket);
      t.equal(isServed({ host }), expected, `a socket at ${socket} and a Service at ${host}`);
    }
  },
);

t.test(
  'the proxy does not serve a Service on a port reserved for Flotilla, even while nothing listens on that port',
  async (t) => {
    const { messages, isServed } = openMachine();
    t.same([isServed({ port: 6443 }), isServed({ port: 6443, host: foreign })], [false, true]);
    t.same(messages, ['Flotilla itself uses the port; choose another one']);
  },
);

t.test(
  "the proxy detects a Service's port conflict on a floating IP address even while that address is not assigned to the machine",
  async (t) => {
    const { bound, isServed } = openMachine();
    bound.add('0.0.0.0');
    const served = [22, 6443, 80].map((port) => isServed({ port, host: foreign, isAtFurtherAddress: true }));
    t.same(served, [false, false, true]);
  },
);

t.test(
  "the proxy gives up a Service's port when a program on the host starts listening on it, and leaves the port free while that program restarts",
  async (t) => {
    const { clock, bound, messages, isServed } = openMachine();
    t.ok(isServed());
    bound.add(own);
    await clock.advance(2_000);
    t.notOk(isServed());
    bound.clear();
    await clock.advance(28_000);
    t.notOk(isServed(), 'the port stays reserved');
    await clock.advance(2_000);
    t.ok(isServed());
    t.equal(messages.length, 1);
  },
);

t.test(
  "the proxy gives up a Service's UDP port to a program on the host only after seeing the program's socket in two consecutive checks",
  async (t) => {
    const { clock, bound, isServed } = openMachine();
    t.ok(isServed({ protocol: 'UDP' }));
    bound.add('0.0.0.0');
    await clock.advance(2_000);
    t.ok(isServed({ protocol: 'UDP' }));
    await clock.advance(2_000);
    t.notOk(isServed({ protocol: 'UDP' }));
  },
);

t.test("port conflict detection does not mistake the proxy's own socket for another program", async (t) => {
  const { clock, bound, isServed } = openMachine({ servesBySockets: true });
  t.ok(isServed());
  bound.add(own);
  await clock.advance(10_000);
  t.ok(isServed());
});

t.test('readBoundPorts returns the listening TCP, UDP and SCTP sockets, and skips connected sockets', async (t) => {
  const table = (...lines: readonly string[]): string => `heading\n${lines.map((line) => `  ${line}\n`).join('')}`;
  const directory = t.testdir({
    tcp: table('0: 010200C0:0016 00000000:0000 0A 0', '1: 010200C0:0017 020200C0:9000 01 0'),
    tcp6: table(`0: ${'0'.repeat(32)}:0050 0:0000 0A 0`, `1: ${'0'.repeat(16)}FFFF0000010200C0:0051 0:0000 0A 0`),
    udp: table('7: 010200C0:9001 020200C0:0035 01 0', '8: 3500007F:0035 00000000:0000 07 0'),
    sctp: {
      eps: table('ffff0001 ffff0002 2   10  29   2905      0 31337 192.0.2.1 fd00:0000:0000:0000:0000:0000:0000:0001 '),
    },
  });
  const read = (protocol: Protocol) => Object.fromEntries(readBoundPorts(protocol, directory));
  t.same(read('TCP'), { 22: ['192.0.2.1'], 80: ['::'], 81: ['192.0.2.1'] });
  t.same(read('UDP'), { 53: ['127.0.0.53'] });
  t.same(read('SCTP'), { 2905: ['192.0.2.1', 'fd00::1'] });
});
