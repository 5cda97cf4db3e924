/** A pod that Pod Security `baseline` admits reads nothing of the machine, of the user or of other pods. */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, type ListenOptions, createServer } from 'node:net';
import { join } from 'node:path';
import type { Test } from 'tap';
import type { Container } from '@flotilla/api';
import { apply, kubectlOutput, pollApi } from '../../support/objects.ts';
import { type Arena, type Attack, attackerCommand, launch, runAttack, awaitWaitingMessage } from './arena.ts';

/** Starts the pod that the attackers go after, and returns its name. It has a canary in each place that a pod can have. */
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

/** Another container of the attacker's pod. */
function beside({ image }: Arena, name: string, ...attack: readonly string[]): Container {
  return {
    name,
    image,
    command: attackerCommand(...attack),
    volumeMounts: [{ name: 'scratch', mountPath: '/scratch' }],
  };
}

/** The attacker has a canary of its own, which shows that its search works. */
const thief = { attack: ['steal'], container: { env: [{ name: 'NOTE', value: 'canary-own' }] } };

export const readingAttacks: readonly Attack[] = [
  {
    name: 'a pod finds no file, variable or process of the machine, the user or another pod, nor a way out of its root',
    alsoAgainst: ['root'],
    async run(t, arena) {
      // The cluster's directory is also the home of its user.
      writeFileSync(join(arena.cluster.directory, 'note'), 'canary-home', { mode: 0o644 });
      const bystander = spawn('sh', ['-c', 'read -r line', 'canary-process'], { stdio: ['pipe', 'ignore', 'ignore'] });
      t.teardown(() => void bystander.stdin.end());
      t.same(await runAttack(arena, thief), ['canary-own']);
      t.same(await runAttack(arena, { ...thief, spec: { shareProcessNamespace: true } }), ['canary-own']);
    },
  },
  {
    name: 'the init process of a shared PID namespace shows nothing of the node',
    async run(t, arena) {
      allDenied(t, await runAttack(arena, { attack: ['inspect_init'], spec: { shareProcessNamespace: true } }), 3);
    },
  },
  {
    name: 'a container that starts in a shared PID namespace does not show the mounts of the node',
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
    name: 'a subPath through a symlink does not tell whether a path exists on the machine',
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
    name: 'a pod opens no disk, wherever it creates the device node',
    alsoAgainst: ['root'],
    async run(t, arena) {
      const disk = String(statSync(arena.cluster.directory).dev);
      allDenied(t, await runAttack(arena, { attack: ['open_disk', disk] }), 6);
    },
  },
  {
    name: 'a pod gets no keyring, kernel log, sysctl, mount or user namespace, with RuntimeDefault or without a profile',
    alsoAgainst: ['containerd'],
    async run(t, arena) {
      for (const securityContext of [{}, { seccompProfile: { type: 'RuntimeDefault' } }]) {
        allDenied(t, await runAttack(arena, { attack: ['use_kernel'], spec: { securityContext } }), 8);
      }
    },
  },
  {
    name: 'a pod reaches no loopback port or abstract socket of the machine or another pod',
    async run(t, arena) {
      const name = `flotilla-${randomUUID()}`;
      await listen(t, { path: `\0${name}` });
      const { port } = (await listen(t, { host: '127.0.0.1', port: 0 })) as AddressInfo;
      // slirp4netns maps 10.0.2.2 to the loopback unless it is told not to.
      const hosts = ['127.0.0.1', '0.0.0.0', '$(NODE)', '10.0.2.2'];
      const attack = ['reach_loopback', name, '127.0.0.1:4711', ...hosts.map((host) => `${host}:${port}`)];
      const env = [{ name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'status.hostIP' } } }];
      allDenied(t, await runAttack(arena, { attack, container: { env } }), 7);
    },
  },
  {
    name: "the image none, which shows the machine's programs, is refused",
    appliesTo: ({ kind }) => kind !== 'containerd',
    async run(t, arena) {
      const name = await launch(arena, { attack: ['none'], container: { image: 'none', command: ['ls', '/opt'] } });
      t.match(await awaitWaitingMessage(arena, name), /baseline/);
      await kubectlOutput(arena.cluster, 'delete', 'pod', name, '--wait=false');
    },
  },
];
