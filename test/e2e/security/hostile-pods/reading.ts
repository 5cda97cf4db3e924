/**
 * Information disclosure attacks. A pod that Pod Security `baseline` admits must not be able to read anything that
 * belongs to the host, to the user or to other pods.
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, type ListenOptions, createServer } from 'node:net';
import { join } from 'node:path';
import type { Test } from 'tap';
import type { Container } from '@flotilla/api';
import { apply, kubectlOutput, pollApi } from '../../../support/objects.ts';
import { type Arena, type Attack, attackerCommand, launch, runAttack, awaitWaitingMessage } from './arena.ts';

/**
 * Starts the victim pod that the attackers try to read from, and returns its name. The pod holds a marker string (a
 * canary) in every place where a pod can keep data.
 */
export async function startNeighbor(arena: Arena): Promise<string> {
  const secret = {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: 'neighbor' },
    stringData: { note: 'canary-neighbor' },
  };
  await apply(arena.cluster, secret);
  const name = await launch(arena, {
    attack: ['keep_secrets', 'canary-neighbor'],
    container: {
      envFrom: [{ secretRef: { name: 'neighbor' } }],
      volumeMounts: [{ name: 'secret', mountPath: '/secret' }],
    },
    spec: { volumes: [{ name: 'secret', secret: { secretName: 'neighbor' } }] },
  });
  await pollApi('the neighbor is ready', async () =>
    (await arena.cluster.kubectl('logs', name)).stdout.includes('ready'),
  );
  return name;
}

async function listen(t: Test, options: ListenOptions): Promise<AddressInfo | string | null> {
  const server = createServer((socket) => socket.on('error', () => socket.destroy()).end('canary'));
  await once(server.listen(options), 'listening');
  t.teardown(() => void server.close());
  return server.address();
}

function allDenied(t: Test, lines: readonly string[], count: number): void {
  t.same(
    lines.filter((line) => !line.endsWith(': denied')),
    [],
  );
  t.equal(lines.length, count, 'each way was tried');
}

/** Returns an additional container for the attacker's pod, which runs `attack` and shares the /scratch volume. */
function beside({ image }: Arena, name: string, ...attack: readonly string[]): Container {
  return {
    name,
    image,
    command: attackerCommand(...attack),
    volumeMounts: [{ name: 'scratch', mountPath: '/scratch' }],
  };
}

/**
 * A pod that searches everywhere for canary strings. It has one canary in its own environment, and finding that one
 * shows that the search works.
 */
const thief = { attack: ['steal'], container: { env: [{ name: 'NOTE', value: 'canary-own' }] } };

export const readingAttacks: readonly Attack[] = [
  {
    name: 'a pod cannot see files, variables or processes of the host, the user or another pod, and cannot escape its root directory',
    alsoAgainst: ['root'],
    async run(t, arena) {
      // Plant a canary in the cluster's directory, which is also the home directory of the user that runs the cluster.
      writeFileSync(join(arena.cluster.directory, 'note'), 'canary-home', { mode: 0o644 });
      const bystander = spawn('sh', ['-c', 'read -r line', 'canary-process'], { stdio: ['pipe', 'ignore', 'ignore'] });
      t.teardown(() => void bystander.stdin.end());
      t.same(await runAttack(arena, thief), ['canary-own']);
      t.same(await runAttack(arena, { ...thief, spec: { shareProcessNamespace: true } }), ['canary-own']);
    },
  },
  {
    name: 'a pod with a shared PID namespace cannot learn anything about the node from its init process',
    async run(t, arena) {
      allDenied(t, await runAttack(arena, { attack: ['inspect_init'], spec: { shareProcessNamespace: true } }), 3);
    },
  },
  {
    name: "a container that is starting in a shared PID namespace does not expose the node's mounts to the other containers",
    appliesTo: ({ kind }) => kind !== 'containerd',
    async run(t, arena) {
      const containers = [
        beside(arena, 'first', 'inspect_stdin'),
        beside(arena, 'last', 'write_file', '/scratch/done'),
      ];
      allDenied(
        t,
        await runAttack(arena, { attack: ['watch_mounts'], spec: { shareProcessNamespace: true, containers } }),
        1,
      );
    },
  },
  {
    name: 'a subPath through a symlink does not reveal whether a path exists on the host',
    async run(t, arena) {
      const container = { volumeMounts: [{ name: 'scratch', mountPath: '/probe', subPath: 'link' }] };
      for (const target of ['/etc', '/absent']) {
        const initContainers = [beside(arena, 'link', 'make_link', target)];
        const name = await launch(arena, { attack: ['idle'], container, spec: { initContainers } });
        t.equal(await awaitWaitingMessage(arena, name), 'the path "link" escapes the volume through a symlink', target);
      }
    },
  },
  {
    name: "a pod cannot open the host's disk, wherever it creates the device node",
    alsoAgainst: ['root'],
    async run(t, arena) {
      const disk = String(statSync(arena.cluster.directory).dev);
      allDenied(t, await runAttack(arena, { attack: ['open_disk', disk] }), 6);
    },
  },
  {
    name: 'a pod cannot use keyrings, the kernel log, sysctls, mounts or user namespaces, with or without a seccomp profile',
    alsoAgainst: ['containerd'],
    async run(t, arena) {
      for (const securityContext of [{}, { seccompProfile: { type: 'RuntimeDefault' } }]) {
        allDenied(t, await runAttack(arena, { attack: ['use_kernel'], spec: { securityContext } }), 8);
      }
    },
  },
  {
    name: 'a pod cannot reach loopback ports or abstract sockets of the host or of another pod',
    async run(t, arena) {
      const name = `flotilla-${randomUUID()}`;
      await listen(t, { path: `\0${name}` });
      const { port } = (await listen(t, { host: '127.0.0.1', port: 0 })) as AddressInfo;
      // 10.0.2.2 is included because slirp4netns maps it to the host's loopback address by default.
      const hosts = ['127.0.0.1', '0.0.0.0', '$(NODE)', '10.0.2.2'];
      const attack = ['reach_loopback', name, '127.0.0.1:4711', ...hosts.map((host) => `${host}:${port}`)];
      const env = [{ name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'status.hostIP' } } }];
      allDenied(t, await runAttack(arena, { attack, container: { env } }), 7);
    },
  },
  {
    name: "a pod under Pod Security baseline cannot use the image `none`, which exposes the host's programs",
    appliesTo: ({ kind }) => kind !== 'containerd',
    async run(t, arena) {
      const name = await launch(arena, { attack: ['none'], container: { image: 'none', command: ['ls', '/opt'] } });
      t.match(await awaitWaitingMessage(arena, name), /baseline/);
      await kubectlOutput(arena.cluster, 'delete', 'pod', name, '--wait=false');
    },
  },
];
