/**
 * Tests that mounts which the host creates while a container runs propagate into its volumes. The file re-executes
 * itself in a new mount namespace, which plays the host.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { containerConfig, createContainer, sandboxConfig } from './support/runtime-bench.ts';
import { openSandboxBench, whereAllowed } from './support/sandbox-bench.ts';

async function check(test: Test): Promise<void> {
  const volume = mkdtempSync(join(tmpdir(), 'flotilla-shared-'));
  execFileSync('mount', ['--make-shared', '-t', 'tmpfs', 'none', volume]);
  const bench = await openSandboxBench();
  const reading = new AbortController();
  test.teardown(async () => {
    reading.abort();
    await bench.close();
    execFileSync('umount', ['--lazy', volume]);
    rmdirSync(volume);
  });
  const notices = bench.node.notices(reading)[Symbol.asyncIterator]();
  const { containers } = bench.node;
  const propagation = 'PROPAGATION_HOST_TO_CONTAINER';
  const mounts = [
    { container_path: '/follows', host_path: volume, readonly: true, propagation },
    { container_path: '/stays', host_path: volume, readonly: false },
    { container_path: '/private', host_path: '/usr/share', readonly: true, propagation },
  ] as const;
  const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: sandboxConfig(bench) });
  const id = await createContainer(containers, pod, containerConfig(['sleep', '3600'], { mounts }));
  await containers.startContainer({ container_id: id });
  mkdirSync(join(volume, 'disk'));
  execFileSync('mount', ['-t', 'tmpfs', 'none', join(volume, 'disk')]);
  writeFileSync(join(volume, 'disk/file'), '');
  const cmd = ['find', '/follows', '/stays', '-type', 'f'];
  const { stdout } = await containers.execSync({ container_id: id, cmd, timeout: 0 });
  test.equal(Buffer.from(stdout).toString(), '/follows/disk/file\n');
  test.match((await notices.next()).value, { reason: 'MountNotShared', message: '/usr/share' });
}

const name = 'a new host mount appears in volumes with HostToContainer propagation, and in no other volumes';
const skip = whereAllowed.skip || needs('the right to mount').skip;
if (skip !== false || process.argv[2] === 'inside') await t.test(name, { skip }, check);
else
  await t.spawn(
    'env',
    ['-u', 'NODE_OPTIONS', 'unshare', '--mount', process.execPath, fileURLToPath(import.meta.url), 'inside'],
    { name },
  );
