/** Common images and servers in a cluster of an ordinary user: containers with other users, port 80, updates without failed requests. */
import { existsSync, readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import t from 'tap';
import { trySandbox } from '@flotilla/kubelet';
import {
  buildImage,
  busyboxEntries,
  copyImage,
  openRegistry,
  temporaryDirectory,
} from '@flotilla/kubelet/test/support/image-bench';
import { type Cluster, startCluster } from '../support/cluster.ts';
import { buildNginxImage, type NginxRecipe } from './nginx-image.ts';
import { fetchText, serviceUrl, untilReady } from '../support/objects.ts';
import { missingTools } from '../support/tools.ts';
import { until } from '../support/until.ts';

const trial = await trySandbox();
const skip = trial.works
  ? missingTools('kubectl', 'nginx', 'docker-registry', 'skopeo', 'umoci', 'busybox', 'newuidmap')
  : `${trial.reason}; ${trial.remedy}`;

/** Settings of Debian's docker-registry, which is written in Go. */
const registry = { version: '0.1', storage: { inmemory: {} }, http: { addr: ':80', secret: 'test' } };

/** Whether the user who runs the cluster has subordinate user ids. If root runs the test, the cluster's user is `nobody`. */
function hasOtherUsers(): boolean {
  const name = process.getuid?.() === 0 ? 'nobody' : userInfo().username;
  return existsSync('/etc/subuid') && readFileSync('/etc/subuid', 'utf8').includes(`${name}:`);
}

async function run(cluster: Cluster, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cluster.kubectl(...args);
  if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
  return stdout;
}

/** Serves a deployment on this machine, and returns where once it answers. */
async function expose(cluster: Cluster, deployment: string): Promise<string> {
  await run(cluster, 'expose', 'deployment', deployment, '--type=LoadBalancer', '--port=8080', '--target-port=80');
  const url = await serviceUrl(cluster, deployment);
  await until(`${deployment} answers`, () =>
    fetchText(url).then(
      () => true,
      () => false,
    ),
  );
  return url;
}

interface Load {
  /** The errors, and the answers with a status other than 200. */
  readonly failures: readonly string[];
  readonly answers: ReadonlyMap<string, number>;
  stop(): Promise<void>;
}

/** Clients that ask one after the other, each time over a connection of its own. */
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
      await new Promise((resolve) => setTimeout(resolve, 5));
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

t.test('images and servers of users, in a cluster without root', { skip }, async (t) => {
  const { host } = await openRegistry(t);
  const directory = temporaryDirectory(t);
  const nginx = async (recipe: NginxRecipe): Promise<void> =>
    copyImage(await buildNginxImage(directory, recipe), `docker://${host}/${recipe.name}`);
  await nginx({ name: 'nginx:1', page: 'first', user: 'www-data' });
  await nginx({ name: 'nginx:2', page: 'second', user: 'www-data' });
  await nginx({ name: 'nginx:root', page: 'from root', user: 'root' });
  const busybox = await buildImage(directory, 'busybox', { layers: [busyboxEntries()], config: [['cmd', 'sh']] });
  await copyImage(busybox, `docker://${host}/busybox:1`);
  const cluster = await startCluster(t, { runtime: 'sandbox', kubelets: 2, schedulers: 1, controllers: 1 });

  await t.test('an image that runs as another user listens on port 80', async (t) => {
    await run(cluster, 'create', 'deployment', 'hello', `--image=${host}/nginx:1`);
    t.equal(await fetchText(await expose(cluster, 'hello')), 'first');
    t.match(await run(cluster, 'logs', 'deployment/hello'), /"GET \/ HTTP\/1.1" 200/);
  });

  await t.test('an update under load loses no request', async (t) => {
    const container = {
      name: 'nginx',
      readinessProbe: { httpGet: { port: 80 }, periodSeconds: 1 },
      // As in every cluster, proxies need a moment to stop sending requests to a pod that ends.
      lifecycle: { preStop: { exec: { command: ['sleep', '3'] } } },
    };
    const patch = { spec: { replicas: 3, template: { spec: { containers: [container] } } } };
    await run(cluster, 'patch', 'deployment', 'hello', '-p', JSON.stringify(patch));
    await run(cluster, 'rollout', 'status', 'deployment/hello');
    await untilReady(cluster, 3, 'app=hello');
    const load = askAllTheTime(await serviceUrl(cluster, 'hello'), 4);
    await run(cluster, 'set', 'image', 'deployment/hello', `nginx=${host}/nginx:2`);
    await run(cluster, 'rollout', 'status', 'deployment/hello');
    await untilReady(cluster, 3, 'app=hello');
    await load.stop();
    t.same(load.failures, []);
    t.same([...load.answers.keys()], ['first', 'second']);
  });

  const skip = hasOtherUsers() ? false : 'this user is lent no others in /etc/subuid';
  await t.test('a program that starts as root changes its user', { skip }, async (t) => {
    await run(cluster, 'create', 'deployment', 'root', `--image=${host}/nginx:root`);
    t.equal(await fetchText(await expose(cluster, 'root')), 'from root');
  });

  await t.test('three replicas listen on port 80: busybox, Python, and a server in Go', async (t) => {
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
        await run(cluster, 'create', 'deployment', name, `--image=${image}`, '--replicas=3', '--', ...command);
        await untilReady(cluster, 3, `app=${name}`);
        const response = await fetch(`${await expose(cluster, name)}${path}`);
        t.equal(response.status, 200, name);
        await response.arrayBuffer();
      }),
    );
  });
});
