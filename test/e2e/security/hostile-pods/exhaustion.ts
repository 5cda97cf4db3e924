/**
 * Resource exhaustion attacks. A pod that Pod Security `baseline` admits must not be able to exceed its limits or bring
 * the cluster down.
 */
import type { Pod } from '@flotilla/api';
import { sized } from '@flotilla/base/test/support/test-run';
import { apply, kubectlOutput } from '../../../support/objects.ts';
import {
  type Attack,
  type HostilePod,
  attackerCommand,
  launch,
  runAttack,
  awaitPodOutcome,
  podUntil,
  awaitWaitingMessage,
} from './arena.ts';

const exitOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.state?.terminated;
const memory = { resources: { limits: { memory: '32Mi' } } };
const storage = { resources: { limits: { 'ephemeral-storage': '2Mi' } } };
const isEvicted = ({ status }: Pod): boolean => status?.reason === 'Evicted' && status.phase === 'Failed';

const hoards = ['memfd', 'a file in /dev/shm', 'a file in a memory-backed volume', 'System V shared memory'];

const storageAttacks: Readonly<Record<string, HostilePod>> = {
  'an unlinked file': { attack: ['hold_unlinked', '/tmp/hoard'] },
  'an unlinked file in an emptyDir': { attack: ['hold_unlinked', '/scratch/hoard'] },
  'an unlinked file of a process in a chroot': { attack: ['hold_in_chroot'] },
  "an unlinked file in a thread's own descriptor table": { attack: ['hold_in_thread'] },
  'a file whose name is not UTF-8': { attack: ['hold_odd_name'] },
  'the termination log': { attack: ['hold_file', '/dev/termination-log'] },
  '/etc/hosts': { attack: ['hold_file', '/etc/hosts'] },
  'a container that exits at once': { attack: ['write_file', '/scratch/hoard'], spec: { restartPolicy: 'Always' } },
};

export const exhaustionAttacks: readonly Attack[] = [
  {
    name: 'files that a pod writes count against its ephemeral-storage limit, however the pod hides them',
    async run(t, arena) {
      const evicted = Object.entries(storageAttacks).map(async ([name, hostile]) => {
        const pod = await podUntil(arena, await launch(arena, { ...hostile, container: storage }), isEvicted);
        // This message also proves that the attack ran, because the pod could not have exceeded the limit otherwise.
        t.match(pod.status?.message, /ephemeral local storage usage exceeds/, name);
      });
      await Promise.all(evicted);
    },
  },
  {
    name: "unmapped memory, such as a memfd or shared memory, counts against a container's memory limit",
    alsoAgainst: ['root'],
    async run(t, arena) {
      const killed = hoards.map(async (kind) => {
        const { pod } = await awaitPodOutcome(
          arena,
          await launch(arena, { attack: ['hoard', kind], container: memory }),
        );
        // The reason is not checked with containerd, which may see the exit before it gets the kernel's OOM
        // notification.
        t.match(exitOf(pod), { exitCode: 137, ...(arena.kind !== 'containerd' && { reason: 'OOMKilled' }) }, kind);
      });
      await Promise.all(killed);
    },
  },
  {
    name: "memory that a postStart hook uses counts against its container's memory limit",
    appliesTo: ({ hasCgroups }) => !hasCgroups,
    async run(t, arena) {
      const lifecycle = { postStart: { exec: { command: attackerCommand('hoard', 'memfd') } } };
      const name = await launch(arena, { attack: ['idle'], container: { ...memory, lifecycle } });
      t.match(exitOf((await awaitPodOutcome(arena, name)).pod), { reason: 'OOMKilled' });
    },
  },
  {
    name: "a fork bomb stops at the pod's process limit, which is 4096 unless the node configures another",
    alsoAgainst: ['containerd'],
    async run(t, arena) {
      const { pod, lines } = await awaitPodOutcome(arena, await launch(arena, { attack: ['fork_bomb'] }));
      if (arena.hasCgroups) t.match(lines, [arena.kind === 'containerd' ? /^stopped at 39\d$/ : /^stopped at 40\d\d$/]);
      else t.match(exitOf(pod), { exitCode: 137, message: /its limit is 4096/ });
    },
  },
  {
    name: 'a pod does not start if its small spec expands to a huge environment, argument list or volume',
    appliesTo: ({ kind }) => kind === 'user',
    async run(t, arena) {
      const large = { name: 'V0', value: 'x'.repeat(100_000) };
      const doubling = Array.from({ length: 40 }, (_, n) => ({ name: `V${n + 1}`, value: `$(V${n})$(V${n})` }));
      await apply(arena.cluster, { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'large' }, data: large });
      const items = Array.from({ length: 400 }, (_, n) => ({ key: 'value', path: String(n) }));
      // Each of the two volumes is below the size limit of 64 MiB by itself. Only their sum exceeds it.
      const volumes = ['large', 'twin'].map((name) => ({ name, configMap: { name: 'large', items } }));
      const bombs: readonly (readonly [Omit<HostilePod, 'attack'>, string])[] = [
        [{ container: { env: [large, ...doubling] } }, 'variables exceed 4 MiB'],
        [{ container: { env: [large], args: items.map(() => '$(V0)') } }, 'arguments exceed 4 MiB'],
        [{ container: { volumeMounts: [{ name: 'large', mountPath: '/large' }] }, spec: { volumes } }, 'exceed 64 MiB'],
      ];
      for (const [bomb, message] of bombs) {
        const name = await launch(arena, { attack: ['idle'], ...bomb });
        const { status } = await podUntil(arena, name, (pod) => JSON.stringify(pod.status).includes(message));
        t.equal(status?.phase, 'Pending', message);
      }
    },
  },
  {
    name: 'a pod with hundreds of containers, volumes or mounts does not start, and its status names the limit',
    appliesTo: ({ kind }) => kind === 'user',
    async run(t, arena) {
      const names = Array.from({ length: sized({ small: 300, full: 1500 }) }, (_, n) => `n${n}`);
      const sources = names.map((name) => ({ configMap: { name, optional: true } }));
      const crowds: Readonly<Record<string, Omit<HostilePod, 'attack'>>> = {
        '64 containers': { spec: { containers: names.map((name) => ({ name, image: arena.image })) } },
        '256 volumes': { spec: { volumes: names.map((name) => ({ name, emptyDir: {} })) } },
        '256 volumes and projected sources': { spec: { volumes: [{ name: 'all', projected: { sources } }] } },
        '256 volumeMounts': {
          container: { volumeMounts: names.map((name) => ({ name: 'scratch', mountPath: `/${name}` })) },
        },
      };
      for (const [limit, crowd] of Object.entries(crowds)) {
        const name = await launch(arena, { attack: ['idle'], ...crowd });
        t.match(await awaitWaitingMessage(arena, name), `does not support pods with more than ${limit}`);
      }
    },
  },
  {
    name: "neither a container nor a kubectl exec command can change the host's /dev/null through its stdin",
    alsoAgainst: ['root'],
    appliesTo: ({ kind }) => kind === 'root',
    async run(t, arena) {
      const denied = 'chmod of the null device: denied';
      const attack = ['change_null'];
      t.same(await runAttack(arena, { attack }), [denied]);
      const name = await launch(arena, { attack: ['idle'] });
      await podUntil(arena, name, ({ status }) => status?.phase === 'Running');
      t.match(await kubectlOutput(arena.cluster, 'exec', name, '--', ...attackerCommand(...attack)), denied);
      const volumeMounts = [{ name: 'scratch', mountPath: '/dev' }];
      t.same(await runAttack(arena, { attack: ['inspect_stdin'], container: { volumeMounts } }), ['pipe']);
    },
  },
  {
    name: 'a pod that tries to kill every process affects no process outside the pod',
    async run(t, arena) {
      t.same(await runAttack(arena, { attack: ['kill_everything'] }), ['done']);
    },
  },
];
