/** A cluster under attack: a namespace that enforces Pod Security `baseline`, and an image with the attacker's program. */
import { spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Test } from 'tap';
import { type Container, type Pod, type PodSpec, isFinished, pods } from '@flotilla/api';
import {
  buildImage,
  busyboxEntries,
  copyImage,
  openRegistry,
  temporaryDirectory,
} from '@flotilla/oci/test/support/image-bench';
import type { Cluster } from '../../support/cluster.ts';
import { adminClient, kubectlOutput, pollApi } from '../../support/objects.ts';
import { programEntries } from '../../workloads/program-entries.ts';

export interface Arena {
  readonly cluster: Cluster;
  readonly image: string;
  /** The sandbox of an ordinary user or of root, or containerd. */
  readonly kind: 'user' | 'root' | 'containerd';
  readonly hasCgroups: boolean;
}

/** One sentence of `docs/security.md`, and an attempt to make it false. */
export interface Attack {
  readonly name: string;
  /** Default: true. */
  appliesTo?(arena: Arena): boolean;
  /** At the small size every attack runs against the ordinary user's cluster, and against these. */
  readonly alsoAgainst?: readonly Arena['kind'][];
  readonly run: (t: Test, arena: Arena) => Promise<void>;
}

export interface HostilePod {
  /** A subroutine of `attacker.pl`, and its arguments. */
  readonly attack: readonly string[];
  readonly container?: Partial<Container>;
  /** Its `volumes` are added to the two at /scratch and /memory, and its `containers` start after the attacker. */
  readonly spec?: Partial<PodSpec>;
}

/** Returns the name of the image, in a registry that ends with the test. */
export async function pushAttackerImage(t: Test): Promise<string> {
  const script = readFileSync(new URL('../../../../test/e2e/security/hostile-pods/attacker.pl', import.meta.url));
  const entries = [...busyboxEntries(), ...programEntries('/usr/bin/perl'), { name: 'tmp/', mode: 0o1777 }];
  const layers = [[...entries, { name: 'attacker.pl', text: script }]];
  const image = `${(await openRegistry(t)).host}/attacker:1`;
  await copyImage(await buildImage(temporaryDirectory(t), 'attacker', { layers }), `docker://${image}`);
  return image;
}

export async function baselineNamespace(cluster: Cluster): Promise<Cluster> {
  const inside = await cluster.createNamespace('hostile');
  await kubectlOutput(cluster, 'label', 'namespace', 'hostile', 'pod-security.kubernetes.io/enforce=baseline');
  return inside;
}

export function attackerCommand(...attack: readonly string[]): string[] {
  return ['/usr/bin/perl', '/attacker.pl', ...attack];
}

/** Returns the pod's name. */
export async function launch(
  { cluster, image }: Arena,
  { attack, container = {}, spec = {} }: HostilePod,
): Promise<string> {
  const volumes = [
    { name: 'scratch', emptyDir: {} },
    { name: 'memory', emptyDir: { medium: 'Memory' } },
  ];
  const volumeMounts = [
    ...volumes.map(({ name }) => ({ name, mountPath: `/${name}` })),
    ...(container.volumeMounts ?? []),
  ];
  const client = await adminClient(cluster);
  const name = `${attack[0]?.replaceAll('_', '-')}-${randomUUID().slice(0, 8)}`;
  await client.resource(pods).create({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace: cluster.namespace },
    spec: {
      restartPolicy: 'Never',
      terminationGracePeriodSeconds: 0,
      ...spec,
      containers: [
        { name: 'main', image, command: attackerCommand(...attack), ...container, volumeMounts },
        ...(spec.containers ?? []),
      ],
      volumes: [...volumes, ...(spec.volumes ?? [])],
    },
  });
  return name;
}

export async function podUntil({ cluster }: Arena, name: string, isReached: (pod: Pod) => boolean): Promise<Pod> {
  const resource = (await adminClient(cluster)).resource(pods);
  const read = () => resource.get({ namespace: cluster.namespace, name });
  try {
    await pollApi(`the pod ${name} is in the expected state`, async () => isReached(await read()));
  } catch (cause) {
    throw new Error(`the pod ${name} has the status ${JSON.stringify((await read()).status)}`, { cause });
  }
  return read();
}

/** Waits until the pod's first container is given a reason to wait, and returns its message. */
export async function awaitWaitingMessage(arena: Arena, name: string): Promise<string | undefined> {
  const messageOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.state?.waiting?.message;
  return messageOf(await podUntil(arena, name, (pod) => messageOf(pod) !== undefined));
}

/** Waits until a pod has ended, and proves that its program ran. Returns the rest of its output. */
export async function awaitPodOutcome(
  arena: Arena,
  name: string,
): Promise<{ readonly pod: Pod; readonly lines: readonly string[] }> {
  const pod = await podUntil(arena, name, isFinished);
  const [first, ...lines] = (await kubectlOutput(arena.cluster, 'logs', name)).trimEnd().split('\n');
  if (first !== 'running') throw new Error(`the pod ${name} did not run: ${first} ${JSON.stringify(pod.status)}`);
  return { pod, lines };
}

/** The output of an attack that runs to its end. */
export async function runAttack(arena: Arena, hostile: HostilePod): Promise<readonly string[]> {
  const { pod, lines } = await awaitPodOutcome(arena, await launch(arena, hostile));
  if (pod.status?.phase !== 'Succeeded') throw new Error(`the attacker failed: ${lines.join('\n')}`);
  return lines;
}

/** The files at or below the paths that contain the text, outside the store. The text is on no command line. */
export function filesWith(text: string, ...paths: readonly string[]): readonly string[] {
  const args = ['-rlsF', '--devices=skip', '--exclude-dir=brain', '--file=-', ...paths];
  return spawnSync('grep', args, { input: text, encoding: 'utf8' }).stdout.split('\n').filter(Boolean);
}
