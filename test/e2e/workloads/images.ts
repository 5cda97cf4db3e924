/**
 * Tests that common images and servers work in a rootless cluster: containers that run as other users, servers that
 * listen on port 80, and rolling updates without failed requests.
 */
import { existsSync, readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { fullSizeOnly, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import {
  buildImage,
  busyboxEntries,
  copyImage,
  openRegistry,
  temporaryDirectory,
} from '@flotilla/oci/test/support/image-bench';
import type { Cluster } from '../../support/cluster.ts';
import { buildNginxImage, type NginxRecipe } from './nginx-image.ts';
import { fetchText, kubectlOutput, serviceUrl, tryFetchText, untilReady } from '../../support/objects.ts';

export const imageTools = ['nginx', 'docker-registry', 'skopeo', 'umoci', 'busybox', 'newuidmap'];

/** The config of Debian's docker-registry, which the test uses as an example of a server written in Go. */
const registry = { version: '0.1', storage: { inmemory: {} }, http: { addr: ':80', secret: 'test' } };

/**
 * Returns true if the user that runs the cluster has subordinate user IDs in /etc/subuid. If the test runs as root,
 * that user is `nobody`.
 */
export function hasOtherUsers(): boolean {
  const name = process.getuid?.() === 0 ? 'nobody' : userInfo().username;
  return existsSync('/etc/subuid') && readFileSync('/etc/subuid', 'utf8').includes(`${name}:`);
}

/** Exposes a Deployment through a LoadBalancer Service, waits until it answers, and returns its URL. */
async function expose(cluster: Cluster, deployment: string, path = ''): Promise<string> {
  await kubectlOutput(
    cluster,
    'expose',
    'deployment',
    deployment,
    '--type=LoadBalancer',
    '--port=8080',
    '--target-port=80',
  );
  const url = (await serviceUrl(cluster, deployment)) + path;
  await until(`${deployment} answers`, async () => (await tryFetchText(url)) !== '');
  return url;
}

interface Load {
  /** One entry for each request that failed or got a status other than 200. */
  readonly failures: readonly string[];
  readonly answers: ReadonlyMap<string, number>;
  stop(): Promise<void>;
}

/** Starts `clients` concurrent clients that each request `url` in a loop, using a new connection for every request. */
function askAllTheTime(url: string, clients: number): Load {
  const failures: string[] = [];
  const answers = new Map<string, number>();
  let over = false;
  const ask = async (): Promise<void> => {
    while (!over) {
      try {
        const response = await fetch(url, { headers: { connection: 'close' } });
        const text = await response.text();
        if (response.status === 200) answers.set(text, (answers.get(text) ?? 0) + 1);
        else failures.push(`${response.status} ${text}`);
      } catch (error) {
        failures.push(String((error as Error).cause ?? error));
      }
      await new Promise((resolve) => setTimeout(resolve, sized({ small: 25, full: 5 })));
    }
  };
  const asking = Promise.all(Array.from({ length: clients }, ask));
  return {
    failures,
    answers,
    async stop() {
      over = true;
      await asking;
    },
  };
}

export async function testImages(t: Test, cluster: Cluster): Promise<void> {
  const { host } = await openRegistry(t);
  const directory = temporaryDirectory(t);
  const nginx = async (recipe: NginxRecipe): Promise<void> =>
    copyImage(await buildNginxImage(directory, recipe), `docker://${host}/${recipe.name}`);
  await nginx({ name: 'nginx:1', page: 'first', user: 'www-data' });
  await nginx({ name: 'nginx:2', page: 'second', user: 'www-data' });
  await nginx({ name: 'nginx:root', page: 'from root', user: 'root' });
  const busybox = await buildImage(directory, 'busybox', { layers: [busyboxEntries()], config: [['cmd', 'sh']] });
  await copyImage(busybox, `docker://${host}/busybox:1`);

  await t.test('a container whose image has a non-root user can listen on port 80', async (t) => {
    await kubectlOutput(cluster, 'create', 'deployment', 'hello', `--image=${host}/nginx:1`);
    t.equal(await fetchText(await expose(cluster, 'hello')), 'first');
    t.match(await kubectlOutput(cluster, 'logs', 'deployment/hello'), /"GET \/ HTTP\/1.1" 200/);
  });

  await t.test('a rolling update of an nginx Deployment under load fails no request', async (t) => {
    const container = {
      name: 'nginx',
      readinessProbe: { httpGet: { port: 80 }, periodSeconds: 1 },
      // The preStop delay is needed, as in any Kubernetes cluster, because proxies take a moment to stop routing to a
      // terminating pod.
      lifecycle: { preStop: { exec: { command: ['sleep', '3'] } } },
    };
    const patch = { spec: { replicas: 3, template: { spec: { containers: [container] } } } };
    await kubectlOutput(cluster, 'patch', 'deployment', 'hello', '-p', JSON.stringify(patch));
    await kubectlOutput(cluster, 'rollout', 'status', 'deployment/hello');
    await untilReady(cluster, 3, 'app=hello');
    const load = askAllTheTime(await serviceUrl(cluster, 'hello'), 4);
    await kubectlOutput(cluster, 'set', 'image', 'deployment/hello', `nginx=${host}/nginx:2`);
    await kubectlOutput(cluster, 'rollout', 'status', 'deployment/hello');
    await untilReady(cluster, 3, 'app=hello');
    await load.stop();
    t.same(load.failures, []);
    t.same([...load.answers.keys()], ['first', 'second']);
  });

  const skip = hasOtherUsers() ? false : 'this user has no range in /etc/subuid';
  await t.test('nginx that starts as root in a rootless cluster can switch to another user', { skip }, async (t) => {
    await kubectlOutput(cluster, 'create', 'deployment', 'root', `--image=${host}/nginx:root`);
    t.equal(await fetchText(await expose(cluster, 'root')), 'from root');
  });

  await t.test(
    'three replicas each of BusyBox httpd, a Python server and a Go server can all listen on port 80',
    fullSizeOnly,
    async (t) => {
      const servers = [
        { name: 'busybox', image: `${host}/busybox:1`, command: ['httpd', '-f', '-p', '80', '-h', '/bin'], path: 'sh' },
        { name: 'python', image: 'none', command: ['python3', '-m', 'http.server', '80'], path: '' },
        {
          name: 'go',
          image: 'none',
          command: [
            'sh',
            '-c',
            `echo '${JSON.stringify(registry)}' >/tmp/settings; exec docker-registry serve /tmp/settings`,
          ],
          path: 'v2/',
        },
      ];
      await Promise.all(
        servers.map(async ({ name, image, command, path }) => {
          await kubectlOutput(
            cluster,
            'create',
            'deployment',
            name,
            `--image=${image}`,
            '--replicas=3',
            '--',
            ...command,
          );
          await untilReady(cluster, 3, `app=${name}`);
          const response = await fetch(await expose(cluster, name, path));
          t.equal(response.status, 200, name);
          await response.arrayBuffer();
        }),
      );
    },
  );
}
