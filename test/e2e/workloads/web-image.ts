/**
 * A small web server image for Compose and Swarm tests. It uses the image features that Docker and Kubernetes treat
 * differently: named users, a HEALTHCHECK, and files under a mount path.
 */
import { join } from 'node:path';
import { type LayerEntry, busyboxEntries, packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';

export const webImage = 'web:1';

const owner = { uid: 1001, gid: 1002 };
const files: readonly LayerEntry[] = [
  ...['wget', 'test', 'true', 'rm'].map((name): LayerEntry => ({
    name: `bin/${name}`,
    type: 'symlink',
    linkname: 'busybox',
  })),
  { name: 'etc/passwd', text: 'root:x:0:0::/:/bin/sh\napp:x:1001:1002::/:/bin/sh\n' },
  { name: 'etc/group', text: 'root:x:0:\napp:x:1002:\n' },
  { name: 'tmp/', mode: 0o1777 },
  { name: 'data/', mode: 0o750, ...owner },
  { name: 'data/deep/', ...owner },
  { name: 'data/deep/seed', text: 'from the image', mode: 0o640, ...owner },
  { name: 'data/link', type: 'symlink', linkname: 'deep/seed' },
];

/**
 * Writes the web image as an archive for `flotilla image load`, and returns the archive's path. The server responds on
 * port 80 with `$PAGE`. It is healthy while /tmp/healthy exists, and creates that file unless `$SICK` is set. On
 * SIGTERM it finishes the requests that it has accepted.
 */
export async function writeWebImage(directory: string): Promise<string> {
  // The server is busy while a TCP connection on port 80 (hex 0050) is in the state ESTABLISHED (01).
  const isBusy = 'busybox grep -qs ":0050 [0-9A-F:]* 01 " /proc/net/tcp /proc/net/tcp6';
  const script = `echo "$PAGE" > /tmp/index.html; echo serving; trap 'while ${isBusy}; do sleep 0.1; done; exit' TERM
    httpd -h /tmp; test -n "$SICK" || touch /tmp/healthy; sleep 9999 & wait`;
  const config = {
    Cmd: ['sh', '-c', script],
    Healthcheck: { Test: ['CMD-SHELL', 'test -e /tmp/healthy'], Interval: 2e9 },
  };
  const file = join(directory, 'web.tar');
  await writeImageArchive(file, [{ name: webImage, layers: [await packTar([...busyboxEntries(), ...files])], config }]);
  return file;
}
