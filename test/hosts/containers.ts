/** An image for test hosts, and containerd on one of them. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type LayerEntry, buildImage, busyboxEntries, copyImage } from '@flotilla/oci/test/support/image-bench';
import type { Daemon } from './commands.ts';
import type { Host } from './host.ts';

/** Has all of BusyBox's programs, and sleeps by default. */
export const busyboxImage = 'localhost/busybox:test';

/** Returns the path of an OCI archive of {@link busyboxImage}. */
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

/** Debian's configuration, with a pause image that needs no registry. */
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

/** Starts containerd at its usual socket, with the image of `archive` and no CNI configuration. Call it again after a boot. */
export async function startContainerd(host: Host, archive: string): Promise<Daemon> {
  mkdirSync(host.path('/etc/containerd'), { recursive: true });
  writeFileSync(host.path('/etc/containerd/config.toml'), containerdConfig);
  const containerd = host.start(['containerd']);
  await containerd.printed(/containerd successfully booted/);
  await host.sh('ctr --namespace k8s.io images import "$1"', archive);
  return containerd;
}
