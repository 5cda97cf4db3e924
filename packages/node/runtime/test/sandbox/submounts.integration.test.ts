/** Tests what a sandbox container may do with the mounts below one of its volumes. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { enterPrivateMounts } from '../support/private-mounts.ts';

const inPrivateMounts = enterPrivateMounts();
const { containerConfig, createContainer, sandboxConfig } = await import('../support/runtime-bench.ts');
const { openSandboxBench, whereAllowed } = await import('../support/sandbox-bench.ts');
const skip = inPrivateMounts.skip || whereAllowed.skip || needs('the right to mount').skip;

await t.test(
  'the mounts below a read-only volume stay writable, become read-only or are left out',
  { skip },
  async (t) => {
    const volume = createDirectory(t);
    const disk = join(volume, 'disk');
    mkdirSync(disk);
    execFileSync('mount', ['-t', 'tmpfs', 'none', disk]);
    writeFileSync(join(disk, 'photo'), '');
    const bench = await openSandboxBench();
    t.teardown(async () => {
      await bench.close();
      execFileSync('umount', [disk]);
    });
    const { containers } = bench.node;
    const common = { host_path: volume, readonly: true };
    const mounts = [
      { ...common, container_path: '/plain' },
      { ...common, container_path: '/recursive', recursive_read_only: true },
      { ...common, container_path: '/alone', omits_submounts: true },
    ];
    const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: sandboxConfig(bench) });
    const id = await createContainer(containers, pod, containerConfig(['sleep', '3600'], { mounts }));
    await containers.startContainer({ container_id: id });
    const script = 'for v in plain recursive alone; do touch /$v/disk/$v; echo $v: $(ls /$v/disk); done';
    const { stdout } = await containers.execSync({ container_id: id, cmd: ['sh', '-c', script], timeout: 0 });
    t.equal(Buffer.from(stdout).toString(), 'plain: photo plain\nrecursive: photo plain\nalone:\n');
  },
);
