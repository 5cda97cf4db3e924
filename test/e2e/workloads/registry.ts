/** Tests the `registry` add-on: images that are pushed to it with skopeo or buildah can be run in pods. */
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { busyboxEntries, packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import type { Test } from 'tap';
import { openBuildah } from '../../differential/build/buildah.ts';
import { writeFiles } from '@flotilla/oci/test/support/build-files';
import { skipWithout } from '../../support/programs.ts';
import type { Cluster } from '../../support/cluster.ts';
import { runScriptInPod, tryFetchText } from '../../support/objects.ts';

export async function testRegistry(t: Test, cluster: Cluster): Promise<void> {
  const hosting = () =>
    cluster.kubectl('get', '--raw', '/api/v1/namespaces/kube-public/configmaps/local-registry-hosting');
  const [host] = /localhost:\d+/.exec((await cluster.flotilla('addons', 'enable', 'registry')).stdout) ?? [];
  t.has(JSON.parse((await hosting()).stdout), { data: { 'localRegistryHosting.v1': `host: "${host}"\n` } });
  const busybox = await packTar(busyboxEntries());
  async function pushAndRun(t: Test, text: string, tag: string): Promise<void> {
    const name = `${host}/app:${tag}`;
    const layers = [busybox, await packTar([{ name: 'version', text }])];
    await writeImageArchive(join(cluster.directory, 'app.tar'), [{ name, layers }]);
    const copy = `skopeo --insecure-policy copy --dest-tls-verify=false docker-archive:app.tar docker://${name}`;
    t.match(await cluster.shell(`XDG_RUNTIME_DIR=$PWD ${copy}`), { code: 0 });
    t.match(await runScriptInPod(cluster, text, 'cat /version', name), text);
  }
  // Pushing the same tag twice checks that a pod gets the new image even with the pull policy IfNotPresent, the default
  // for the tag `dev`. The tag `latest`, used below, defaults to Always.
  await pushAndRun(t, 'first', 'dev');
  await pushAndRun(t, 'second', 'dev');
  await t.test(
    'a pod with the pull policy Always runs the image that was pushed to the registry add-on',
    fullSizeOnly,
    (t) => pushAndRun(t, 'third', 'latest'),
  );

  const skip = fullSizeOnly.skip || (process.getuid?.() !== 0 && 'needs root') || skipWithout('buildah');
  await t.test('buildah, run as root, pulls from and pushes to the registry add-on', { skip }, async (t) => {
    const [context, name] = [join(cluster.directory, 'derived'), `${host}/derived:1`];
    writeFiles(context, { Dockerfile: `FROM ${host}/app\nCOPY version /\n`, version: 'fourth' });
    const buildah = openBuildah(join(cluster.directory, 'buildah'));
    await buildah('build', '--network=host', '-t', name, context);
    await buildah('push', name);
    t.match(await runScriptInPod(cluster, 'fourth', 'cat /version', name), 'fourth');
  });

  await cluster.flotilla('addons', 'disable', 'registry');
  await until('the registry is no longer advertised', async () => (await hosting()).code, { equals: 1 });
  t.notMatch(await tryFetchText(`http://${host}/v2/_catalog`), '"app"');
}
