/**
 * Tests the path from a Dockerfile to a pod that serves requests, and checks that a rebuild after a source edit
 * replaces the pod.
 */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { writeFiles } from '@flotilla/oci/test/support/build-files';
import { writeBaseArchive } from '../../differential/build/projects.ts';
import { type Cluster, flotillaCommand, runCommand } from '../../support/cluster.ts';
import { apply, serviceUrl, tryFetchText } from '../../support/objects.ts';

export const webDockerfile = `FROM base
WORKDIR /app
COPY dependencies .
RUN mkdir modules && for i in $(busybox seq 500); do cat dependencies >modules/$i; done
COPY source .
RUN mkdir public && cat source >public/index.html
USER web
CMD ["httpd", "-f", "-p", "8080", "-h", "public"]
`;

/**
 * Creates a small project in the subdirectory `web` of the cluster's directory, builds its image, and deploys it behind
 * a load balancer.
 */
export async function deployFromSource(cluster: Cluster) {
  const context = join(cluster.directory, 'web');
  const flotilla = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cluster.flotilla('image', ...args);
    if (code !== 0) throw new Error(`flotilla image ${args[0]}: ${stdout}${stderr}`);
    return stdout;
  };
  const build = (source: string): Promise<string> => {
    writeFiles(context, { source });
    return flotilla('build', '-t', 'web:dev', 'web');
  };
  writeFiles(context, { Dockerfile: webDockerfile, dependencies: 'module\n'.repeat(1000) });
  await writeBaseArchive(join(cluster.directory, 'base.tar'));
  await flotilla('load', 'base.tar');
  await build('first');
  const [metadata, labels] = [{ name: 'web' }, { app: 'web' }];
  const readinessProbe = { tcpSocket: { port: 8080 }, periodSeconds: 1 };
  const spec = { terminationGracePeriodSeconds: 1, containers: [{ name: 'web', image: 'web:dev', readinessProbe }] };
  const template = { metadata: { labels }, spec };
  await apply(
    cluster,
    { apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec: { selector: { matchLabels: labels }, template } },
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata,
      spec: { type: 'LoadBalancer', selector: labels, ports: [{ port: 8080 }] },
    },
  );
  const url = await serviceUrl(cluster);
  const untilAnswer = (text: string, pauseMs = 200): Promise<void> =>
    until(`the pod answers "${text}"`, async () => (await tryFetchText(url)) === text, { pauseMs });
  await untilAnswer('first');
  return { context, build, untilAnswer };
}

/**
 * Runs `flotilla image build` in the build context `cwd`, and returns its output. That directory is not the cluster's
 * project directory, so the command can find the cluster only through `$KUBECONFIG`.
 */
async function buildInContext({ directory, kubeconfig }: Cluster, cwd: string): Promise<string> {
  const { uid, gid } = statSync(directory);
  const options = { cwd, uid, gid, env: { ...process.env, HOME: directory, KUBECONFIG: kubeconfig } };
  return (await runCommand(process.execPath, [flotillaCommand, 'image', 'build', '-t', 'web:dev', '.'], options))
    .stdout;
}

export async function testBuiltImages(t: Test, cluster: Cluster): Promise<void> {
  const { context, build, untilAnswer } = await deployFromSource(cluster);
  t.notMatch(await build('first'), 'restarted', 'the same image rolls nothing');
  writeFiles(context, { source: 'second' });
  const output = await buildInContext(cluster, context);
  t.match(output, /\[3\/5\] RUN mkdir modules .*\n#4 CACHED\n/);
  t.match(output, `restarted deployment ${cluster.namespace}/web\n`);
  await untilAnswer('second');
}
