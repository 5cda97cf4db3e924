/**
 * Tests the Docker Swarm API that `flotilla docker-env` serves for a local cluster, using the unmodified `docker` CLI.
 * The caller must have loaded `webImage`.
 */
import { statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { type Cluster, runCommand } from '../../support/cluster.ts';
import { dockerAt } from '../../support/docker.ts';
import { kubectlOutput, tryFetchText } from '../../support/objects.ts';
import { webImage } from './web-image.ts';

const stackFile = (port: number): string => `
services:
  front:
    image: ${webImage}
    command: [sh, -c, 'trap exit TERM; until wget -qO /tmp/index.html my_db; do sleep 1; done; cat /run/secrets/word /motd >>/tmp/index.html; httpd -h /tmp; touch /tmp/healthy; sleep 9999 & wait']
    ports: ['${port}:80']
    secrets: [word]
    configs: [motd]
  my_db:
    image: ${webImage}
    environment: { PAGE: rows }
    volumes: ['data:/data']
    deploy:
      placement: { constraints: [node.role == manager] }
      restart_policy: { condition: on-failure }
volumes: { data: }
secrets: { word: { file: word.txt } }
configs: { motd: { file: motd.txt } }
`;

export async function testSwarm(t: Test, cluster: Cluster): Promise<void> {
  const { directory } = cluster;
  const { stdout, stderr } = await cluster.flotilla('docker-env');
  t.teardown(() => cluster.flotilla('docker-env', '--stop'));
  const env = { HOME: directory, DOCKER_CONFIG: join(directory, 'no-docker-config') };
  const run = ([file = '', ...args]: readonly string[]) => runCommand(file, args, { cwd: directory, env });
  const docker = dockerAt(stdout + stderr, run);
  const prints = (text: string, command: string, ...words: string[]) =>
    until(`docker ${command} prints ${text}`, async () => (await docker(command, ...words)) === text, { pauseMs: 500 });
  const rejection = async (command: string, ...words: string[]) => (await docker.attempt(command, ...words)).stderr;
  const port = await reservePort();
  const files = { 'stack.yaml': stackFile(port), 'word.txt': 'sesame ', 'motd.txt': 'hello' };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);

  await t.test(
    "the socket of flotilla docker-env is private to the user, and serves only Docker's Swarm API",
    async (t) => {
      t.equal(statSync(dirname(/unix:\/\/(.+)'/.exec(stdout)?.[1] ?? '')).mode & 0o777, 0o700);
      t.match(await docker('version'), 'Server: Flotilla');
      t.equal(await docker('info -f {{.Swarm.LocalNodeState}}'), 'active');
      t.match(await rejection('ps'), '/containers is not served');
    },
  );

  await t.test(
    'docker stack deploy runs a stack with its service names, secrets, configs and published ports',
    async (t) => {
      t.equal(await rejection('stack deploy -d -c stack.yaml shop'), '');
      await prints('shop_front 1/1\nshop_my_db 1/1', 'stack services shop --format', '{{.Name}} {{.Replicas}}');
      await until('the port answers', () => tryFetchText(`http://127.0.0.1:${port}`), { equals: 'rows\nsesame hello' });
      const tasks = await docker('stack ps shop');
      await docker('stack deploy -d -c stack.yaml shop');
      t.same(
        (await docker('stack ps -q shop')).split('\n').map((id) => tasks.includes(id.slice(0, 12))),
        [true, true],
        'deploying it again changes nothing',
      );
      t.match(tasks, /shop_front\.1 +web:1 +node-\d +Running +Running/);
      t.match(await docker('stack ls'), /shop +2/);
      t.match(await docker('service logs shop_my_db'), /^shop_my_db\.1\.\w+@node-\d +\| serving$/);
      t.match(await docker('service inspect --pretty shop_front'), `PublishedPort = ${port}`);
      t.match(await docker('config inspect --pretty shop_motd'), 'hello');
      t.notMatch(await docker('secret inspect shop_word'), 'Data');
      t.match(await docker('network ls'), /shop_default +overlay +swarm/);
    },
  );

  await t.test(
    'the Swarm API rejects unsafe or unsupported requests, and warns about options that it ignores',
    async (t) => {
      t.match(await rejection('secret rm shop_word'), 'is in use by service');
      t.match(await rejection('network rm shop_default'), 'is in use by service');
      t.match(await rejection('network create -d overlay --opt encrypted safe'), 'encryption is not supported');
      t.match(await rejection(`service create -d --name shop_front ${webImage}`), 'already exists');
      t.match(
        await rejection(`service create -d --name odd --sysctl a=b -e A={{.Task.Slot}} ${webImage}`),
        /Sysctls.* not supported; templates/,
      );
      t.match(
        await rejection('service update -d --log-driver syslog shop_my_db'),
        'LogDriver.Name is not supported, and is ignored',
      );
      writeFileSync(join(directory, 'word.txt'), 'changed');
      t.match(await rejection('stack deploy -d -c stack.yaml shop'), 'only updates to Labels are allowed');
    },
  );

  await t.test('docker service update with --update-failure-action rollback rolls back a failed update', async (t) => {
    await docker.attempt(
      'service update --update-order start-first --update-failure-action rollback --args /missing shop_my_db',
    );
    await prints(
      'rollback_completed []',
      'service inspect shop_my_db -f',
      '{{.UpdateStatus.State}} {{.Spec.TaskTemplate.ContainerSpec.Args}}',
    );
    t.equal(await docker('service ps shop_my_db -f desired-state=running --format {{.Name}}'), 'shop_my_db.1');
  });

  await t.test(
    'docker service create, scale, update and rollback wait until the service has converged',
    fullSizeOnly,
    async (t) => {
      t.match(await docker(`service create --name solo -e PAGE=1 -p 80 --replicas 2 ${webImage}`), 'converged');
      const url = `http://127.0.0.1:${await docker('service inspect solo -f', '{{(index .Endpoint.Ports 0).PublishedPort}}')}`;
      t.match(await docker('service scale solo=1'), 'converged');
      await docker('service update --env-add PAGE=2 solo');
      t.equal(await tryFetchText(url), '2\n');
      await docker('service rollback solo');
      t.equal(await tryFetchText(url), '1\n');
      t.match(
        await docker(`service create --mode replicated-job --replicas 2 --name job ${webImage} true`),
        'job complete',
      );
      t.match(await docker(`service create --mode global-job --name each ${webImage} true`), 'complete');
      const [node = ''] = (await docker('node ls -q')).split('\n');
      await docker(`node update --label-add disk=ssd ${node}`);
      t.match(
        await docker(`service create --mode global --constraint node.labels.disk==ssd --name agent ${webImage}`),
        'converged',
      );
      t.match(await docker(`node ps ${node}`), `agent.${node}`);
      t.match(await docker(`node inspect --pretty ${node}`), 'disk=ssd');
      t.match(await rejection(`service create -d --name rival -p ${port}:80 ${webImage}`), 'already published');
      await docker('service rm solo job each agent');
    },
  );

  await t.test(
    "a Swarm service outside a stack can use the stack's network, secret and config",
    fullSizeOnly,
    async (t) => {
      const script = 'until wget -qO- my_db; do sleep 1; done; cat /run/secrets/shop_word /shop_motd';
      const shared = '--network shop_default --secret shop_word --config shop_motd --no-healthcheck';
      await docker(`service create --mode replicated-job --name guest ${shared} ${webImage} sh -c`, script);
      t.match(await docker('service logs --raw guest'), /rows\nsesame hello$/);
      const names = (kind: string) => docker(`${kind} ls --format {{.Name}}`);
      t.same([await names('secret'), await names('config')], ['shop_word', 'shop_motd']);
      t.same((await names('service')).split('\n'), ['guest', 'shop_front', 'shop_my_db']);
      await docker('service rm guest');
    },
  );

  await t.test("the socket of flotilla docker-env has only the permissions of its kubeconfig's user", async (t) => {
    const kubeconfig = join(directory, 'viewer.json');
    await kubectlOutput(cluster, 'create', 'serviceaccount', 'viewer');
    const subject = `--serviceaccount=${cluster.namespace}:viewer`;
    await kubectlOutput(cluster, 'create', 'rolebinding', '-n', 'swarm', 'viewer', '--clusterrole=view', subject);
    const token = (await kubectlOutput(cluster, 'create', 'token', 'viewer')).trim();
    const config = JSON.parse(
      await kubectlOutput(cluster, 'config', 'view', '--flatten', '--minify', '-o', 'json'),
    ) as {
      users: { name: string }[];
    };
    writeFileSync(
      kubeconfig,
      JSON.stringify({ ...config, users: config.users.map(({ name }) => ({ name, user: { token } })) }),
    );
    const printed = await cluster.flotilla('docker-env', '--kubeconfig', kubeconfig);
    t.teardown(() => cluster.flotilla('docker-env', '--kubeconfig', kubeconfig, '--stop'));
    const viewer = dockerAt(printed.stdout + printed.stderr, run);
    t.match(await viewer('stack ls'), 'shop');
    for (const command of ['service rm shop_front', 'secret ls'])
      t.match((await viewer.attempt(command)).stderr, /forbidden/, command);
  });

  await t.test('docker stack rm deletes everything in the stack except its volume', async (t) => {
    await docker('stack rm --detach=false shop');
    const left = () =>
      kubectlOutput(cluster, 'get', '-n', 'swarm', 'all,secrets,configmaps,networkpolicies,pvc', '-o', 'name');
    await until('all else is gone', async () => (await left()).trim().split('\n').length <= 2);
    t.match(await left(), /^configmap\/kube-root-ca.crt\npersistentvolumeclaim\/volume.shop-data-\w+\n?$/);
  });
}
