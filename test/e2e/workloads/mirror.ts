/** Tests image pulls through a plain HTTP mirror of Docker Hub that is configured in a `registries.yaml`. */
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { busyboxEntries, packTar, temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { serveImage } from '@flotilla/oci/test/support/memory-registry';
import type { Cluster } from '../../support/cluster.ts';
import { runScriptInPod } from '../../support/objects.ts';

/**
 * Starts a registry that acts as a mirror of Docker Hub, and returns the path of a `registries.yaml` that points to it.
 */
export async function startMirror(t: Test): Promise<string> {
  const tar = await packTar([...busyboxEntries(), { name: 'origin', text: 'mirror' }]);
  // Use a loopback address that the kubelet refuses to pull from unless `registries.yaml` names it.
  const host = await serveImage(t, [{ tar }], '127.0.0.2');
  const directory = temporaryDirectory(t);
  chmodSync(directory, 0o755);
  const file = join(directory, 'registries.yaml');
  writeFileSync(file, `mirrors: { docker.io: { endpoint: ['http://${host}'] } }`, { mode: 0o644 });
  return file;
}

export async function testMirror(t: Test, cluster: Cluster): Promise<void> {
  t.equal(await runScriptInPod(cluster, 'mirrored', 'cat /origin', 'busybox:1'), 'mirror');
  t.match(
    await cluster.flotilla('image', 'pull', 'busybox:2'),
    { code: 0 },
    "the image commands use the cluster's file",
  );
}
