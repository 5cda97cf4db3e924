/**
 * Tests the `flotilla compose` commands that scripts typically use: `run`, `exec --user`, `cp`, `kill`, `rm`, `ls`,
 * timeouts, and `-p` without a compose file.
 */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { pullOnNodes, readState } from '@flotilla/compose/project';
import { type LayerEntry, busyboxEntries, openRegistry, packTar } from '@flotilla/oci/test/support/image-bench';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import type { Cluster } from '../../support/cluster.ts';
import { kubectlOutput, tryFetchText } from '../../support/objects.ts';
import { type TestProject, loadImages, openProject } from './project.ts';

async function loadTools(cluster: Cluster, version: string): Promise<void> {
  const links = ['tar', 'wget', 'readlink', 'stty', 'tty', 'seq', 'grep'].map((name): LayerEntry => ({
    name: `usr/bin/${name}`,
    type: 'symlink',
    linkname: '/bin/busybox',
  }));
  const files = await packTar([
    { name: 'usr/' },
    { name: 'usr/bin/' },
    ...links,
    { name: 'etc/' },
    { name: 'etc/passwd', text: 'root:x:0:0::/root:/bin/sh\n' },
    { name: 'version', text: version },
  ]);
  const config = { Env: ['PATH=/bin:/usr/bin'], Entrypoint: ['/bin/sh', '-c'], Volumes: { '/scratch': {} } };
  await loadImages(cluster, [{ name: 'tools:1', layers: [await packTar(busyboxEntries()), files], config }]);
}

/**
 * Returns the compose file of these tests. Its service `db` logs each signal that it receives, and needs 3 s to stop,
 * which is longer than its grace period.
 */
const file = (port: number): string => `
services:
  db:
    image: tools:1
    restart: always
    stop_grace_period: 1s
    command:
      - |
        echo app:x:77:78::/home/app:/bin/sh >> /etc/passwd; echo row > /data/index.html; httpd -h /data
        trap 'echo HUP >> /out/signals' HUP
        trap 'echo TERM >> /out/signals; sleep 3; echo clean >> /out/signals; exit' TERM
        echo > /ready; while true; do sleep 1000 & wait; done
    volumes: ["data:/data", "./out:/out"]
    healthcheck: {test: "test -e /ready", interval: 1s, start_period: 2m}
  app:
    image: tools:1
    command: ["echo served > /scratch/index.html; httpd -f -h /scratch"]
    stop_grace_period: 0s
    ports: ["${port}:80"]
    depends_on: {db: {condition: service_healthy}}
volumes: {data: }`;

async function openTools(cluster: Cluster, name: string) {
  await loadTools(cluster, 'one');
  const [project, port] = [openProject(cluster, name), await reservePort()];
  project.write({ 'compose.yaml': file(port), 'out/signals': '', 'in/note': 'from here\n' });
  const read = (path: string): string => readFileSync(join(project.directory, path), 'utf8');
  return { project, port, read };
}

/**
 * Runs a shell script in the project, and returns its standard output.
 * @throws Error if any command of the script fails
 */
async function output(project: TestProject, script: string): Promise<string> {
  const { code, stdout, stderr } = await project.sh(`set -e\n${script}`);
  if (code !== 0) throw new Error(`the script exited with ${code}:\n${script}\n${stdout}${stderr}`);
  return stdout;
}

export async function testScript(t: Test, cluster: Cluster): Promise<void> {
  const { project, read } = await openTools(cluster, 'script');
  const program = 'wget -qO- db; cat - note; printf "$A\\r\\n\\0"; echo oops >&2; exit 5';
  t.match(
    await project.sh(`echo piped | $compose run --rm -T -e A=b -v ./in:/in -w /in app '${program}'`),
    { code: 5, stdout: /^row\npiped\nfrom here\nb\r\n\0$/, stderr: /db +(Started|Healthy)\n[^]*oops\n$/ },
    'run waits for a healthy dependency, and passes on the streams and the exit code',
  );
  const byName = 'cd .. && $compose -p script';
  t.equal(
    await output(project, `${byName} exec -u app db sh -c 'echo $(id -u) $(id -G) $HOME'`),
    '77 78 /home/app\n',
    'exec --user finds a user that the container has added',
  );
  await output(project, '$compose cp db:/data copy');
  t.equal(read('copy/index.html'), 'row\n');
  t.equal(
    await output(project, "$compose export db | tar -tf - | grep -E '^(ready|data/.+)$'"),
    'ready\n',
    'export has the files that the container wrote, but not those in volumes',
  );
  t.match(await output(project, '$compose exec -d db sleep 77; $compose top db'), /sleep 77$/m);
  t.match(await project.sh(`${byName} down --timeout 60 --volumes`), { code: 0, stderr: /Volume data +Removed/ });
  t.equal(read('out/signals'), 'TERM\nclean\n', 'the timeout outlasts the grace period');
  t.equal(await kubectlOutput(cluster, 'get', '-n', 'script', 'stackservices,pods', '-o', 'name'), '');
}

export async function testRun(t: Test, cluster: Cluster): Promise<void> {
  const { project, port } = await openTools(cluster, 'runs');
  const run = '$compose run --no-deps --rm';
  const page = async (at: number): Promise<string> => (await tryFetchText(`http://127.0.0.1:${at}/`)).trim();

  await t.test('compose run delivers all of a large output to a slow reader', async (t) => {
    const sums = await output(project, `${run} app 'seq 3000000' | (read a; sleep 2; cksum); seq 2 3000000 | cksum`);
    t.equal(new Set(sums.trim().split('\n')).size, 1);
    t.equal(await output(project, `${run} -u 77:78 --entrypoint 'id -G' app; $compose ps -aq`), '78\n');
  });

  await t.test(
    'compose run on a terminal passes the window size and Ctrl-C to the program, and prints nothing extra with -q',
    async (t) => {
      const program = String.raw`trap \"exit 9\" INT; until stty size 2>&1 | grep -q 33.99; do sleep 0.1; done; tty; echo > /in/ready; read a`;
      const keys = String.raw`(until [ -e in/ready ]; do sleep 0.1; done; printf '\3')`;
      const result = await project.sh(
        `${keys} | script -qec "stty rows 33 cols 99; ${run} -q -v ./in:/in app '${program}'" /dev/null`,
      );
      t.match(result, { code: 9, stdout: /^\/dev\/pts\/0\r+\n\^C$/ });
    },
  );

  await t.test('compose run forwards SIGTERM to the program in the container', async (t) => {
    const program = 'trap "echo term; exit 4" TERM; echo > /in/waits; sleep 1000 & wait';
    const script = `${run} -v ./in:/in app '${program}' & until [ -e in/waits ]; do sleep 0.1; done; kill $!; wait $!`;
    t.match(await project.sh(script), { code: 4, stdout: 'term\n' });
  });

  await t.test(
    'compose run reports why a container cannot start, and leaves no container or volume behind',
    async (t) => {
      t.match(await project.run('run --no-deps --entrypoint absent app'), {
        code: 127,
        stderr: /"absent": executable file not found/,
      });
      t.match(await project.run('run --no-deps --entrypoint /etc/hosts app'), {
        code: 126,
        stderr: 'exec: "/etc/hosts": permission denied',
      });
      t.equal(await output(project, '$compose ps -aq; $compose volumes -q'), '');
    },
  );

  await t.test(
    'compose run --detach starts a named container with published ports, which stays until it is removed',
    async (t) => {
      const other = await reservePort();
      await project.output(`run -d --no-deps --name first -p ${other}:80 app`);
      await project.output('run -d --no-deps --rm --service-ports app');
      await until('both answer', async () => (await page(port)) === 'served' && (await page(other)) === 'served');
      t.equal(
        await output(project, `${run} app 'wget -qO- first; wget -qO- app 2>/dev/null || echo no alias'`),
        'served\nno alias\n',
      );
      t.match(await project.run('run -d --no-deps --name first app'), { code: 1, stderr: /the name first is in use/ });
      await project.output('kill');
      await until('the one with --rm is gone', async () => (await project.output('ps -aq')).split('\n').length, {
        equals: 2,
      });
      t.match(await project.output('ps -a'), /app .* Exited \(137\)\s*$/);
      t.match(await project.run(`run --no-deps --rm -p ${other}:80 app true`), { code: 0 }, 'its port is free');
      t.match(await project.run('down'), { stderr: /containers of `run` are left \(first\)/ });
      t.equal(await output(project, '$compose rm -fv >/dev/null; $compose ps -aq; $compose volumes -q'), '');
    },
  );
}

export async function testMaintenance(t: Test, cluster: Cluster): Promise<void> {
  const { project, read } = await openTools(cluster, 'upkeep');
  await project.output('up --wait');

  await t.test('compose cp copies directory trees to and from a container', async (t) => {
    const script = `mkdir -p tree/sub; echo a > tree/sub/a; chmod 750 tree/sub/a; ln -s sub/a tree/link
      $compose cp tree db:/; $compose cp in/note db:/tree/renamed; $compose cp db:/tree back
      $compose exec db stat -c %u /tree/sub/a; stat -c %a back/sub/a; readlink back/link; cat back/renamed
      $compose cp db:/tree/sub - | $compose cp - app:/scratch; $compose cp -L db:/tree/link /dev/stdout | cat; $compose exec app cat /scratch/sub/a`;
    t.equal(await output(project, script), '0\n750\nsub/a\nfrom here\na\na\n');
    t.match(await project.run('cp db:/absent in/note'), { code: 1, stderr: /\/absent does not exist/ });
  });

  await t.test(
    'compose kill sends services the signal given with -s, and without -s stops them with SIGKILL',
    async (t) => {
      t.match(await project.run('kill -s WHAT db'), { code: 1, stderr: /"WHAT" is not a signal/ });
      await project.output('kill -s HUP db');
      await until('db has the signal', () => read('out/signals'), { equals: 'HUP\n' });
      await project.output('kill');
      t.equal(read('out/signals'), 'HUP\n', 'SIGKILL comes without a stop signal');
      t.match(await project.output('ls -a --filter name=upkeep'), /^upkeep +exited\(2\) +\S+compose.yaml$/m);
    },
  );

  await t.test('compose cp can copy files to and from services that are not running', async (t) => {
    const script = `$compose cp app:/scratch/sub/a exited; $compose cp in/note db:/added; cat exited
      $compose start db; $compose exec db cat /added /tree/sub/a`;
    t.equal(await output(project, script), 'a\nfrom here\na\n');
  });

  await t.test('compose up recreates a service only if its image tag points to a new image', async (t) => {
    const state = `$compose up -d db; $compose exec db sh -c 'cat /version; cat /added || true'`;
    t.equal(await output(project, state), 'onefrom here\n');
    await loadTools(cluster, 'two');
    t.equal(await output(project, `${state}; $compose cp in/note db:/added; ${state}`), 'twotwofrom here\n');
  });
  await project.output('down -v -t 0');
}

export async function testMissingVolume(t: Test, cluster: Cluster): Promise<void> {
  const { project } = await openTools(cluster, 'lost');
  await output(project, "$compose run --rm db 'touch /data/lost-mark'");
  const mark = await project.sh(`find ${cluster.state} -name lost-mark`);
  t.match(mark.stdout, /^\/\S+\/lost-mark\n$/);
  rmSync(mark.stdout.replace(/lost-mark\n$/, ''), { recursive: true });
  const up = project.attach(t, 'up -d db');
  await up.untilPrinted(/db +Starting: .*has lost its data/);
  t.equal(await up.interrupt(), 130);
  await project.output('down -v');
}

export async function testRegistry(t: Test, cluster: Cluster): Promise<void> {
  const image = `localhost:${(await openRegistry(t)).host.split(':')[1]}/web:1`;
  const [maker, user] = [openProject(cluster, 'maker'), openProject(cluster, 'user')];
  await loadTools(cluster, 'one');
  const publish = async (version: string): Promise<void> => {
    maker.write({
      'compose.yaml': `services: {web: {build: ., image: "${image}"}}`,
      Dockerfile: `FROM tools:1\nLABEL version=${version}\nCOPY version /`,
      version,
    });
    // A separate image store stands in for the machine on which the image is built.
    await output(
      maker,
      `\${compose% compose} image save tools:1 | \${compose% compose} image load - --image-dir store`,
    );
    await output(maker, '$compose build -q --image-dir store; $compose push --image-dir store');
  };
  const version = '$compose up -d; $compose exec web cat /version';
  user.write({ 'compose.yaml': `services: {web: {image: "${image}", command: [sleep 1000], stop_grace_period: 0s}}` });
  await publish('a');
  t.equal(await output(user, version), 'a');
  await publish('b');
  t.equal(await output(user, `${version}; $compose pull; ${version}`), 'ab', 'up rolls out what pull has fetched');

  // On a multi-machine cluster, `compose pull` makes the nodes pull the image. Test that code path directly.
  const api = createApiClient({ ...(await loadKubeconfig(cluster.kubeconfig)), transport: 'rest' });
  t.teardown(() => api.close());
  const site = { api, namespace: 'user' };
  const pull = { policy: 'Always', state: await readState(site), signal: new AbortController().signal } as const;
  await publish('c');
  await pullOnNodes(site, { ...pull, image });
  t.match((await readState(site)).get('web')?.object.metadata.annotations, {
    'compose.flotilla.dev/pulled-image-id': /^sha256:/,
  });
  await t.rejects(pullOnNodes(site, { ...pull, image: `${image}0` }), {
    code: 'IMAGE_PULL_FAILED',
    message: /^on node .* not found/,
  });
  t.equal(await output(user, `${version}; $compose down -v`), 'c');
}
