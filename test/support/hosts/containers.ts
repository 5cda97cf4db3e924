/** Builds the BusyBox image that tests run on test hosts, and starts containerd on a host. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type LayerEntry, buildImage, busyboxEntries, copyImage } from '@flotilla/oci/test/support/image-bench';
import type { Daemon } from './commands.ts';
import type { Host } from './host.ts';

/** The name of the test image. It contains all BusyBox commands, and its default command sleeps. */
export const busyboxImage = 'localhost/busybox:test';

/** Builds {@link busyboxImage} as an OCI archive in `directory`, and returns the archive's path. */
export async function buildBusyboxArchive(directory: string): Promise<string> {
  const programs = execFileSync('busybox', ['--list'], { encoding: 'utf8' }).trim().split('\n');
  const links = programs.map((name): LayerEntry => ({ name: `bin/${name}`, type: 'symlink', linkname: 'busybox' }));
  const base = busyboxEntries();
  const entries = [...base, ...links.filter((link) => !base.some(({ name }) => name === link.name))];
  const image = await buildImage(directory, 'busybox', {
    layers: [[...entries, { name: 'tmp/', mode: 0o1777 }]],
    config: [
      ['env', 'PATH=/bin'],
      ['cmd', 'sleep'],
      ['cmd', '1000000000'],
    ],
  });
  const archive = join(directory, 'busybox.tar');
  await copyImage(image, `oci-archive:${archive}:${busyboxImage}`);
  return archive;
}

/**
 * The containerd config for test hosts. It follows Debian's, but uses the BusyBox test image as the pause image, so
 * that no registry is needed.
 */
export const containerdConfig = `version = 2
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "${busyboxImage}"
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "/etc/cni/net.d"
`;

/**
 * Starts containerd on a host at its default socket, without any CNI config, and imports the image in `archive`. Call
 * it again after the host has rebooted.
 */
export async function startContainerd(host: Host, archive: string): Promise<Daemon> {
  mkdirSync(host.path('/etc/containerd'), { recursive: true });
  writeFileSync(host.path('/etc/containerd/config.toml'), containerdConfig);
  const containerd = host.start(['containerd']);
  await containerd.printed(/containerd successfully booted/);
  await host.sh('ctr --namespace k8s.io images import "$1"', archive);
  return containerd;
}
