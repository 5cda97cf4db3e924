/** A small web server whose image has what Docker's differ in from Kubernetes': users, a HEALTHCHECK, and files under a mount path. */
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
 * Writes an archive for `flotilla image load`, and returns its path. The server answers on port 80 with `$PAGE`. It is healthy while
 * /tmp/healthy exists, which it creates unless `$SICK` is set. At SIGTERM it finishes the requests that it has accepted.
 */
export async function writeWebImage(directory: string): Promise<string> {
  // Port 80, in the state ESTABLISHED.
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
