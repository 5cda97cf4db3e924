/** Runs buildah as root, with its storage in a given directory and its mounts in a private mount namespace. */
import { execFile } from 'node:child_process';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { programPath } from '../../support/programs.ts';

/**
 * A shell wrapper that mounts a tmpfs on /var/lib and /run, because buildah keeps a cache and locks there regardless of
 * its storage directory.
 */
const isolated = 'mount -t tmpfs none /var/lib && mount -t tmpfs none /run && exec "$@"';

export function openBuildah(directory: string): (command: string, ...args: string[]) => Promise<void> {
  const [policy, registries] = [join(directory, 'policy.json'), join(directory, 'registries.conf')];
  mkdirSync(directory, { recursive: true });
  writeFileSync(policy, JSON.stringify({ default: [{ type: 'insecureAcceptAnything' }] }));
  writeFileSync(registries, '');
  // buildah requires a netavark binary, which conda-forge lacks. A stub is enough, because `--network=host` never calls
  // netavark.
  symlinkSync('/usr/bin/false', join(directory, 'netavark'));
  const settings = join(directory, 'containers.conf');
  // Set explicit ulimits, because buildah's defaults may be higher than this process is allowed to set.
  const limits = '[containers]\ndefault_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]';
  writeFileSync(settings, `${limits}\n[engine]\nhelper_binaries_dir = ${JSON.stringify([directory])}\n`);
  const bin = join(programPath('buildah'), 'bin');
  const storage = ['--root', join(directory, 'root'), '--runroot', join(directory, 'run'), '--storage-driver=overlay'];
  const env = {
    PATH: `${bin}:/usr/sbin:/usr/bin`,
    HOME: directory,
    TMPDIR: directory,
    CONTAINERS_CONF: settings,
    BUILDAH_ISOLATION: 'chroot',
  };
  return async (command, ...args) => {
    const buildah = [join(bin, 'buildah'), ...storage, '--registries-conf', registries, command];
    const flags = ['--signature-policy', policy, '--tls-verify=false'];
    const argv = ['--mount', 'sh', '-c', isolated, 'sh', ...buildah, ...flags, ...args];
    await promisify(execFile)('unshare', argv, { env });
  };
}
