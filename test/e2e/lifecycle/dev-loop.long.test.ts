/**
 * Tests that an ordinary user's edits reach the default cluster, both from a watched folder of manifests and through
 * Tilt and the registry add-on.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { busyboxEntries, packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import t from 'tap';
import { programPath, skipWithout } from '../../support/programs.ts';
import { flotillaCommand, runCommand } from '../../support/cluster.ts';
import { tryFetchText } from '../../support/objects.ts';
import { give, unprivilegedUser } from '../../support/unprivileged.ts';

const settings = (data: string): string =>
  `{ apiVersion: v1, kind: ConfigMap, metadata: { name: settings, namespace: shop }, data: { ${data} } }`;
const example = (path: string): URL => new URL(`../../../examples/${path}`, import.meta.url);

await t.test(
  'edits to a manifests folder and to a Tilt project are deployed to the local cluster',
  whereAllowed,
  async (t) => {
    const home = mkdtempSync(join(tmpdir(), 'flotilla-dev-loop-'));
    const user = unprivilegedUser(flotillaCommand);
    give(home, user);
    const env = {
      HOME: home,
      PATH: `${home}:${process.env['PATH']}`,
      KUBECONFIG: '',
    };
    const options = { ...user, cwd: home, env };
    const flotilla = async (line: string): Promise<string> => {
      const { stdout, stderr } = await runCommand(process.execPath, [flotillaCommand, ...line.split(' ')], options);
      return stdout + stderr;
    };
    const untilPrints = (line: string, pattern: RegExp): Promise<void> =>
      until(`\`${line}\` prints ${pattern}`, async () => pattern.test(await flotilla(line)), { pauseMs: 1_500 });
    const write = (path: string, text: string): void => writeFileSync(join(home, path), text);
    t.teardown(async () => {
      await flotilla('down');
      rmSync(home, { recursive: true, force: true });
    });

    await t.test(
      "flotilla up --manifests applies a folder's valid files even if they are out of dependency order, and reapplies a file that changes",
      async (t) => {
        mkdirSync(join(home, 'deploy/z'), { recursive: true });
        write('deploy/broken.yaml', 'a: [');
        write(
          'deploy/greeting.yaml',
          '{ apiVersion: example.com/v1, kind: Greeting, metadata: { name: first }, spec: { to: Ada } }',
        );
        write('deploy/settings.yaml', settings('a: one, b: two'));
        write('deploy/z/namespace.yaml', '{ apiVersion: v1, kind: Namespace, metadata: { name: shop } }');
        cpSync(example('controller/greeting-kind.yaml'), join(home, 'deploy/z/kind.yaml'));
        t.match(await flotilla('up --detach --manifests deploy'), 'is up after');
        env.KUBECONFIG = (await flotilla('kubeconfig --path')).trim();
        const log = join(dirname(env.KUBECONFIG), 'logs/up.log');
        await until('the custom resource is applied', () => readFileSync(log, 'utf8'), {
          includes: 'applied deploy/greeting.yaml',
        });
        await untilPrints('status', /! .*broken\.yaml/);

        for (const name of ['broken', 'greeting']) rmSync(join(home, `deploy/${name}.yaml`));
        write('deploy/settings.yaml', settings('b: three'));
        await untilPrints('get cm settings -n shop -o yaml', /^data:\n {2}b: three\n/m);
        await untilPrints('status', /^cluster(?![^]*broken)/);
        t.match(await flotilla('get greetings'), /^first/m, 'removing a file deletes nothing');
      },
    );

    await t.test(
      "a restarted cluster remembers its manifests folder, its enabled add-ons and the registry's port",
      fullSizeOnly,
      async (t) => {
        const [, port] = /localhost:(\d+)/.exec(await flotilla('addons enable registry')) ?? [];
        await flotilla('addons disable ingress metrics dashboard storage');
        const before = await flotilla('addons list');
        await flotilla('down');
        const squatter = createServer().listen(Number(port), '127.0.0.1').unref();
        await flotilla('up --detach');
        await untilPrints('status', new RegExp(`its port ${port} is in use`));
        await flotilla('down');
        squatter.close();
        write('deploy/settings.yaml', settings('b: four'));
        await flotilla('up --detach');
        await untilPrints('get cm settings -n shop -o yaml', /b: four/);
        await untilPrints('addons list', new RegExp(`localhost:${port}`));
        t.equal(await flotilla('addons list'), before);
      },
    );

    await t.test(
      'Tilt deploys examples/tilt to the local cluster, and redeploys it after an edit',
      { skip: fullSizeOnly.skip || skipWithout('tilt') },
      async (t) => {
        await flotilla('addons enable registry');
        cpSync(example('tilt'), home, { recursive: true });
        // Copy the Tilt binary, because the user who runs the cluster cannot read this user's cache directory.
        cpSync(join(programPath('tilt'), 'bin/tilt'), join(home, 'tilt'));
        symlinkSync(flotillaCommand, join(home, 'flotilla'));
        await writeImageArchive(join(home, 'base.tar'), [
          { name: 'busybox', layers: [await packTar(busyboxEntries())] },
        ]);
        await flotilla('image load base.tar');
        const tilt = spawn(join(home, 'tilt'), ['up', '--stream', '--port=0'], {
          ...options,
          env: { ...env, DO_NOT_TRACK: '1' },
        });
        const ended = once(tilt, 'exit');
        t.teardown(() => tilt.kill() && ended);
        let log = '';
        for (const stream of [tilt.stdout, tilt.stderr])
          stream.setEncoding('utf8').on('data', (text: string) => (log += text));
        // A "Reconciler error" is a conflict among Tilt's own controllers, from which Tilt recovers by itself.
        await until('Tilt has deployed', () => /hello:deployment|^(?!.*"Reconciler error").*error/im.test(log));
        if (!t.match(log, /pushed localhost:\d+\/hello:[^]*hello:deployment/)) return;
        await untilPrints('url hello', /^http:/);
        const [url = ''] = (await flotilla('url hello')).split(/\s/);
        await until('the page is served', () => tryFetchText(url), { includes: 'Hello from Tilt' });
        write('index.html', 'edited');
        await until('the edit is served', () => tryFetchText(url), { equals: 'edited' });
      },
    );
  },
);
