/**
 * Tests how a cluster interacts with other programs: reading routes from `ip`, reading leader elections from an API
 * server, and starting a daemon with `nsenter`.
 */
import { onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { cidrsOverlap, createManualClock, seededRandomness, silentLogger, systemClock } from '@flotilla/base';
import { createDirectory, describeFailure, onLinux } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { assembleCluster } from '../dist/assembly/assemble.js';
import { ephemeralSpec } from '../dist/assembly/ephemeral-cluster.js';
import { defaultNodeIpFlags } from '../../../node/kubelet/dist/daemon/config-file.js';
import { queryIp, routedNetworks } from '../dist/ip-routes.js';
import type { AdminClients } from '../dist/manager/component.js';
import { followElections, nodeView, podView, readElections } from '../dist/observe/index.js';

const signal = new AbortController().signal;

void t.test(
  'routedNetworks returns the networks of all routing tables, excluding default routes',
  onOwnMachine(),
  async (t) => {
    t.strictSame([await queryIp('route', 'get', '192.0.2.1'), await defaultNodeIpFlags()], [[], []]);
    sh(`ip address add 192.0.2.7/32 dev lo; ip route add default dev lo src 192.0.2.7; ip route add 128.0.0.0/1 dev lo
    ip route add 10.0.0.0/8 dev lo table 7; ip route add 11.0.0.1 dev lo; ip route add blackhole 12.0.0.0/8`);
    t.strictSame((await routedNetworks()).toSorted(), [
      '10.0.0.0/8',
      '11.0.0.1/32',
      '127.0.0.0/8',
      '127.0.0.1/32',
      '192.0.2.7/32',
    ]);
    t.strictSame(await defaultNodeIpFlags(), ['--node-ip=192.0.2.7']);
  },
);

void t.test('cidrsOverlap is true for nested CIDRs, and false for adjacent or invalid ones', async (t) => {
  const others = ['10.0.0.0/24', '10.0.1.0/32', '10.0.1.255/32', '10.0.2.0/24', '10.0.0.0/8', 'x'];
  t.strictSame(
    others.map((other) => cidrsOverlap('10.0.1.0/24', other)),
    [false, true, true, false, true, false],
  );
});

void t.test(
  'followElections treats a 404 response as an empty list of leader elections, and uses the current admin credential for each request',
  async (t) => {
    const server = createServer(({ url, headers }, response) =>
      response.writeHead(Number(headers.authorization?.slice(-3))).end(JSON.stringify({ elections: [url] })),
    );
    t.teardown(() => server.close().closeAllConnections());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const answering = (token: string) => ({
      server: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      token,
    });
    t.equal(
      await describeFailure(readElections(answering('403'), signal)),
      'ELECTIONS_UNREADABLE: failed to get /flotilla/elections: 403 Forbidden',
    );
    async function* watch() {
      yield* [{ type: 'created' }, { type: 'events' }, { type: 'events' }];
      throw new Error('compacted');
    }
    const [admin, clock, ending] = [
      { access: answering('404'), etcd: { watch } },
      createManualClock(),
      new AbortController(),
    ];
    let changes = 0;
    const elections = followElections(admin as unknown as AdminClients, {
      onChange: () => void changes++,
      clock,
      signal: ending.signal,
    });
    t.strictSame(await elections.read(signal), []);
    admin.access = answering('200');
    t.strictSame(await elections.read(signal), ['/flotilla/elections']);
    await clock.advance(1_000);
    t.equal(changes, 6, 'a broken watch counts as a change, and is opened again');
    ending.abort();
    await elections.close();
  },
);

void t.test(
  'podView and nodeView show a newly created pod or node as not ready, and the pod without a node or an address',
  async (t) => {
    const [metadata, spec] = [{ namespace: 'ns', name: 'x' }, { containers: [] }];
    t.hasStrict(podView({ metadata, spec } as never), { ...metadata, ready: false, node: '', address: '' });
    t.strictSame(nodeView({ metadata } as never), { name: 'x', ready: false });
  },
);

void t.test(
  'a daemon that must enter Linux namespaces is started through nsenter, and is retried after a failed start only if retriesStart is set',
  onLinux,
  async (t) => {
    const directory = createDirectory(t, { 'logs/': '' });
    writeFileSync(`${directory}/nsenter`, '#!/bin/sh\nexit 4\n', { mode: 0o755 });
    // The system's nsenter is used, not the fake one on the PATH. With no namespace option before the command, it
    // simply runs this shell.
    const enter = ['/bin/sh', '-c', 'echo "$*"; exit 3', 'sh', '--net'];
    const plan = () => [{ options: { a: 1 }, argv: ['--b'], enter }];
    const catalog = {
      entries: [{ kind: 'toy', isDaemon: true as const, load: () => Promise.reject(new Error('not here')), plan }],
    };
    for (const retriesStart of [false, true]) {
      const spec = {
        ...ephemeralSpec({ store: { type: 'memory' }, controllers: [], nodes: 0 }, directory),
        supervision: { processes: 'one', restart: true, logFiles: true, retriesStart },
      } as const;
      let onEvent: (event: object) => void = () => undefined;
      const event = new Promise((resolve) => (onEvent = resolve));
      const assembly = assembleCluster(spec, catalog, {
        clock: systemClock,
        randomness: seededRandomness(1),
        env: { PATH: directory },
        logger: silentLogger,
        onEvent,
      });
      t.match(
        await Promise.race([event, describeFailure(assembly.ready())]),
        retriesStart
          ? { how: 'ended with code 3', againInMs: Number }
          : `COMPONENT_FAILED: toy: ended with code 3; see ${directory}/logs/toy.log`,
      );
      t.ok(assembly.control('toy'));
      t.equal(
        await describeFailure(() => assembly.control('x')),
        'NO_SUCH_PROCESS: the cluster has no process named x; it has toy',
      );
      await assembly.close();
    }
    t.match(
      readFileSync(`${directory}/logs/toy.log`, 'utf8'),
      /^--net .+\/flotilla\.js toy --planned-options=\{"a":1\} --b\n/,
    );
  },
);
