/** These tests check which StackService specs `findSpecProblems` rejects, and with which messages. */
import t from 'tap';
import { type StackServiceSpec, findSpecProblems } from '@flotilla/compose';
import { retention, spec } from '../support/objects.ts';

const known = 'node.id, node.hostname, node.role, node.platform.os, node.platform.arch or node.labels.KEY';
const networks = (length: number) => ({ networks: [{ name: 'a'.repeat(length - 2) }, { name: 'b' }] });
const mounted = (type: 'volume' | 'bind', source?: string) =>
  spec({
    mounts: [
      { type: 'tmpfs', target: '/t' },
      { type, source, target: '/a' },
    ],
  });
const checked = (...test: readonly string[]) => spec({ healthcheck: { test } });
const paths = (count: number, length: number) =>
  Array.from({ length: count }, (_, index) => ({ type: 'volume', target: `/${index}`.padEnd(length, 'a') }) as const);

await t.test('findSpecProblems accepts specs that are within all limits', async (t) => {
  const ports = [
    { target: 1, published: 1 },
    { target: 1, published: 1, protocol: 'UDP' },
    { target: 1, published: 1, hostIP: '::1' },
    { target: 2 },
    { target: 2 },
  ] as const;
  const cases: readonly (readonly [string, StackServiceSpec])[] = [
    ['only an image', spec()],
    ['ports that differ in protocol or address, or are free', spec({}, { ports })],
    ['a network mode without ports', spec({ networkMode: 'host' })],
    ['a host name of one character', spec({ hostname: 'a' })],
    ['a host name of 63 characters', spec({ hostname: `a-${'b'.repeat(61)}` })],
    ['an empty entrypoint with a command', spec({ entrypoint: [], command: ['a'] })],
    ['an entrypoint without a command', spec({ entrypoint: ['a'] })],
    [
      'a placement that is supported',
      spec({ placement: { constraints: ['node.role==worker'], spread: ['engine.labels.a'], maxReplicasPerNode: 1 } }),
    ],
    ...[[], ['NONE'], ['CMD', 'a'], ['CMD-SHELL', 'a']].map(
      (test) => [`the health check [${test.join()}]`, checked(...test)] as const,
    ),
    ['names of networks with 108 characters', spec(networks(108))],
    ['a volume whose name has 253 characters', mounted('volume', 'a'.repeat(253))],
    ['a bind mount with a longer path', mounted('bind', '/'.padEnd(300, 'a'))],
    [
      '500 replicas of Compose with 10 paths of 200 characters',
      spec({ retention, mounts: paths(10, 200) }, { replicas: 500 }),
    ],
    [
      '501 replicas of Swarm, whose anonymous volumes are not recorded',
      spec({ mounts: paths(11, 5) }, { replicas: 501 }),
    ],
    ['501 completions of a job', spec({}, { mode: 'replicated-job', replicas: 501 })],
    [
      'a global service, whose replicas do not count',
      spec({ retention, mounts: paths(11, 5) }, { mode: 'global', replicas: 501 }),
    ],
  ];
  for (const [title, one] of cases) t.strictSame(findSpecProblems(one), [], title);
});

await t.test('findSpecProblems returns a specific message for each kind of invalid spec', async (t) => {
  const tooMany = 'a service of Compose, or one that does not always restart, may have 500 replicas at most';
  const badTest = 'the test of a health check must be NONE, or CMD or CMD-SHELL followed by a command';
  const port = { target: 1, published: 80 };
  const cases: readonly (readonly [StackServiceSpec, string])[] = [
    ...['node.ip==1', 'node.role==leader', 'node.id=a', 'node.id==a==b', '=node.id==a', 'x.node.labels.a==b'].map(
      (one) =>
        [
          spec({ placement: { constraints: [one] } }),
          `the constraint "${one}" is not supported: compare ${known} with == or !=`,
        ] as const,
    ),
    [spec({ placement: { spread: ['node.id'] } }), `can't spread over "node.id": use node.labels.KEY`],
    [spec({ placement: { maxReplicasPerNode: 2 } }), 'the only supported limit of replicas per node is 1'],
    [
      spec({
        mounts: [...paths(1, 2), ...paths(1, 2)],
        files: [{ kind: 'Secret', name: 's', key: 'k', target: '/0' }],
      }),
      '/0 is mounted twice',
    ],
    [spec({}, { ports: [port, { ...port, protocol: 'TCP' }] }), 'port 80/TCP is published twice'],
    [
      spec({}, { ports: [1, 2].map((target) => ({ ...port, target, hostIP: '10.0.0.1' })) }),
      'port 10.0.0.1:80/TCP is published twice',
    ],
    [mounted('bind', 'a/'), 'the bind mount at /a needs an absolute source'],
    [mounted('bind'), 'the bind mount at /a needs an absolute source'],
    [spec({}, { ports: [{ ...port, hostIP: 'localhost' }] }), '"localhost" is not an IP address'],
    [spec({ networkMode: 'loopback' }, { ports: [port] }), "a service in network mode loopback can't publish ports"],
    ...['a b', '-a', 'a'.repeat(65)].map(
      (hostname) =>
        [
          spec({ hostname }),
          `the hostname "${hostname}" must have 1 to 64 letters, digits, dots, dashes and underscores`,
        ] as const,
    ),
    [spec({ entrypoint: [] }), 'an empty entrypoint needs a command'],
    [spec({ entrypoint: [], command: [] }), 'an empty entrypoint needs a command'],
    [checked('CMD'), badTest],
    [checked('curl', 'a'), badTest],
    [spec(networks(109)), "the names of a service's networks may have 108 characters in all"],
    [spec({ retention }, { replicas: 501 }), tooMany],
    [spec({ restart: { condition: 'none' } }, { replicas: 501 }), tooMany],
    [
      spec({ retention, mounts: paths(6, 201) }, { replicas: 500 }),
      'the replicas of a service may have at most 5000 anonymous volumes in total; a volume with a long path counts once for each 200 characters',
    ],
    [mounted('volume', 'a'.repeat(254)), 'the name of a volume may have 253 characters at most'],
  ];
  for (const [one, problem] of cases) t.strictSame(findSpecProblems(one), [problem], problem);
});
