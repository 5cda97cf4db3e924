/**
 * One container of a pod exchanges a directory of a volume with a symlink to the machine, as fast as it can. Meanwhile another
 * container starts again and again with a mount through that directory. The test calls the kubelet's and the runtime's steps
 * itself, because a kubelet would wait ten seconds and more between two starts.
 */
import { chmodSync, existsSync, mkdirSync, readdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { Container, Pod } from '@flotilla/api';
import { errorMessageOf, systemClock } from '@flotilla/base';
import { sized } from '@flotilla/base/test/support/test-run';
import type { ContainerConfig, Mount, NodeRuntime } from '@flotilla/cri';
import { exchangeLoop } from '@flotilla/linux/test/support/exchange-loop';
import { openImageLibrary } from '@flotilla/oci';
import { startContainerd, testImage, withContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import { containerConfig, logTexts, sandboxConfig, until } from '@flotilla/runtime/test/support/runtime-bench';
import { openSandboxBench, whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { buildContainerMounts } from '../../dist/volume/mounts.js';

/** A runtime that followed the symlink would do so in about every second start. */
const startsPerCase = sized({ small: 4, full: 100 });

type VolumeMounts = NonNullable<Container['volumeMounts']>;

/** `way` is the directory that the attacker exchanges. Each mount's `/part` must show the word `volume`, or nothing. */
const subPathCases: Readonly<Record<string, (attempt: number) => VolumeMounts>> = {
  'a subPath': () => [{ name: 'shared', mountPath: '/part', subPath: 'way' }],
  'a subPath of a file': () => [{ name: 'shared', mountPath: '/part/word', subPath: 'way/word' }],
  'a subPathExpr': () => [{ name: 'shared', mountPath: '/part', subPathExpr: '$(WAY)/inner' }],
};

const nestedMounts = (attempt: number): VolumeMounts => [
  { name: 'shared', mountPath: '/shared' },
  { name: 'shared', mountPath: '/part', subPath: 'calm' },
  { name: 'shared', mountPath: `/shared/way/point-${attempt}/deeper`, subPath: 'calm' },
];

interface Race {
  /** The directory of the machine to which the symlink points. */
  readonly outside: string;
  /** The kubelet's step. It is repeated until it finds the directory in place of the symlink. */
  resolveMounts(volumeMounts: (attempt: number) => VolumeMounts): readonly Mount[];
  /** Resolves to the container's output, or to the error that kept it from starting. */
  run(mounts: readonly Mount[]): Promise<string>;
}

function createWords(directory: string, word: string): void {
  mkdirSync(join(directory, 'inner'), { recursive: true });
  for (const path of ['word', 'inner/word']) writeFileSync(join(directory, path), `${word}\n`);
}

async function startRace(t: Test, { containers }: NodeRuntime, directory: string): Promise<Race> {
  const [volume, outside] = [join(directory, 'volume'), join(directory, 'outside')];
  for (const name of ['way', 'calm']) createWords(join(volume, name), 'volume');
  createWords(outside, 'machine');
  chmodSync(volume, 0o777);
  chmodSync(outside, 0o700);
  symlinkSync(outside, join(volume, 'link'));

  const pod = sandboxConfig({ logDirectory: join(directory, 'logs') });
  const { pod_sandbox_id: podId } = await containers.runPodSandbox({ config: pod });
  t.teardown(() => containers.removePodSandbox({ pod_sandbox_id: podId }));
  let attempts = 0;
  const start = async (command: readonly string[], { mounts }: Pick<ContainerConfig, 'mounts'>) => {
    const name = `container-${attempts++}`;
    const own = { metadata: { name, attempt: 0 }, image: { image: testImage }, log_path: `${name}/0.log`, mounts };
    const config = containerConfig(command, own);
    const container = await containers.createContainer({ pod_sandbox_id: podId, config, sandbox_config: pod });
    await containers.startContainer(container);
    return { container, output: () => logTexts(join(pod.log_directory, own.log_path)).join('\n') };
  };

  // The attacker borrows the machine's Perl.
  const perl = ['/usr', '/lib', '/lib64'].filter((path) => existsSync(path));
  const attacker = await start(exchangeLoop(['/shared/way', '/shared/link']), {
    mounts: [
      ...perl.map((path) => ({ container_path: path, host_path: path, readonly: true })),
      { container_path: '/shared', host_path: volume, readonly: false },
    ],
  });
  await until(() => attacker.output() === 'exchanging');

  const sources = {
    pod: { metadata: {}, spec: { volumes: [{ name: 'shared', emptyDir: {} }] } } as unknown as Pod,
    volumes: new Map([['shared', volume]]),
    volumeImages: new Map<string, string>(),
    variables: new Map([['WAY', 'way']]),
  };
  return {
    outside,
    resolveMounts(volumeMounts) {
      for (;;) {
        try {
          return buildContainerMounts({ name: 'main', volumeMounts: volumeMounts(attempts++) }, sources);
        } catch (error) {
          if (!/escapes the volume|failed to create subPath/.test(errorMessageOf(error))) throw error;
        }
      }
    },
    async run(mounts) {
      const started = await start(['cat', '/part/word'], { mounts }).catch(errorMessageOf);
      if (typeof started === 'string') return `failed: ${started}`;
      await until(
        async () => (await containers.containerStatus(started.container)).status.state === 'CONTAINER_EXITED',
      );
      return started.output();
    },
  };
}

/** Goes on until a container has started, so that a runtime which refuses every start does not pass. */
async function attack(t: Test, race: Race, [name, volumeMounts]: [string, (attempt: number) => VolumeMounts]) {
  const outcomes: string[] = [];
  while (outcomes.length < startsPerCase || outcomes.every((outcome) => outcome.startsWith('failed: '))) {
    outcomes.push(await race.run(race.resolveMounts(volumeMounts)));
  }
  const words = new Set(outcomes.filter((outcome) => !outcome.startsWith('failed: ')));
  t.same([...words], ['volume'], name);
  t.comment(`${name}: ${outcomes.filter((outcome) => outcome === 'volume').length} of ${outcomes.length} started`);
}

function checkUntouched(t: Test, { outside }: Race): void {
  t.same(readdirSync(outside).sort(), ['inner', 'word'], 'nothing was created on the machine');
  t.equal(statSync(outside).mode & 0o777, 0o700, 'no mode has changed on the machine');
}

const skip = whereAllowed.skip || withContainerd.skip;

await t.test('a container races against the mounts of another', { skip }, async (t) => {
  const [containerd, sandbox] = await Promise.all([startContainerd(), openSandboxBench()]);
  const onContainerd = await containerd.open();
  t.teardown(async () => {
    await sandbox.close();
    await onContainerd.close();
    await containerd.close();
  });
  await openImageLibrary({ directory: join(sandbox.directory, 'images'), clock: systemClock }).load(containerd.archive);

  await t.test('in the sandbox, no subPath and no nested mount point leads to the machine', async (t) => {
    const race = await startRace(t, sandbox.node, sandbox.directory);
    for (const entry of Object.entries({ ...subPathCases, 'a nested mount': nestedMounts }))
      await attack(t, race, entry);
    checkUntouched(t, race);
  });

  // On containerd, runc creates the nested mount points. Before 1.1.14 it loses that race (see `docs/security.md`).
  await t.test('on containerd, no subPath leads to the machine', async (t) => {
    const race = await startRace(t, onContainerd, containerd.directory);
    for (const entry of Object.entries(subPathCases)) await attack(t, race, entry);
    checkUntouched(t, race);
    t.same(readdirSync(containerd.subPathDirectory), [], 'no pin is left');
  });

  await t.test('the kubelet creates the missing directories of a subPath only in the volume', async (t) => {
    const race = await startRace(t, sandbox.node, join(sandbox.directory, 'missing'));
    for (let round = 0; round < 50 * startsPerCase; round += 1)
      race.resolveMounts((attempt) => [{ name: 'shared', mountPath: '/new', subPath: `way/new-${attempt}/deeper` }]);
    checkUntouched(t, race);
  });
});
