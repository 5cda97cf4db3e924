/** Tests the `flotilla/store` entry point of the packed npm package, which lets a program embed the store. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';
import { startStore } from 'flotilla/store';
import t from 'tap';
import { runCommand } from '../../support/cluster.ts';
import { installPackage, repository } from './installed-package.ts';

const run = promisify(execFile);

t.test('a program that installs the npm package can embed the store by importing flotilla/store', async (t) => {
  const { directory, remove } = await installPackage(['etcd3', '@types/node']);
  t.teardown(remove);
  const runProgram = async (text: string): Promise<string> => {
    const file = join(directory, 'program.mjs');
    await writeFile(file, text);
    return (await run(process.execPath, [file], { cwd: directory })).stdout;
  };

  const runFailoverExample = async (page: string): Promise<string> => {
    const text = await readFile(join(repository, page), 'utf8');
    const example = [...text.matchAll(/```js\n(.*?)```/gs)].find(([, code]) => code?.includes('.kill('))?.[1];
    if (example === undefined) throw new Error(`${page} has no example of a failover`);
    return await runProgram(`import assert from 'node:assert';\n${example.replace('console.assert', 'assert')}`);
  };

  await t.test('the failover example in docs/guides/embedding.md works, and its process exits by itself', async (t) => {
    await t.resolves(runFailoverExample('docs/guides/embedding.md'));
  });

  await t.test(
    'the failover example in docs/guides/testing.md works, and its process exits by itself',
    fullSizeOnly,
    async (t) => {
      const script = 'mkdir examples; node_modules/.bin/flotilla example > examples/web.yaml';
      await run('sh', ['-ec', script], { cwd: directory });
      await t.resolves(runFailoverExample('docs/guides/testing.md'));
    },
  );

  await t.test(
    'three processes that run the production example in docs/guides/embedding.md form a store',
    async (t) => {
      const page = await readFile(join(repository, 'docs/guides/embedding.md'), 'utf8');
      const [, certs = '', example = ''] = /(flotilla certs .*)\n```\n\n```js\n([^]*?)```/.exec(page) ?? [];
      const address = /192\.0\.2\.\d+/g;
      await run('sh', ['-c', `node_modules/.bin/${certs.replace(address, '127.0.0.1')}`], { cwd: directory });
      const ports = [...(await reservePorts(3))];
      const program = example
        .replace("':2380', ':2379'", "/\\d+$/, '0'")
        .replace(address, '127.0.0.1')
        .replaceAll('2380', () => String(ports.pop()));
      await writeFile(join(directory, 'member.mjs'), program);
      let logged = '';
      const members = ['a', 'b', 'c'].map((name) => {
        const env = { ...process.env, MEMBER: name, BOOTSTRAP: 'true' };
        const child = spawn(process.execPath, ['member.mjs'], { cwd: directory, env });
        t.teardown(() => void child.kill('SIGKILL'));
        child.stderr.on('data', (text) => (logged += String(text)));
        const exited = once(child, 'exit');
        return { child, exited, started: Promise.race([once(child.stdout, 'data'), exited]) };
      });
      for (const { started } of members) t.match(String(await started), /^serving at https:/, logged);
      for (const { child } of members) child.kill('SIGTERM');
      for (const { exited } of members) t.strictSame(await exited, [0, null]);
      t.notMatch(logged, /Warning:/);
    },
  );

  await t.test(
    'a bundled client works, and an embedded store says what to do when it is bundled or runs on Bun',
    async (t) => {
      await t.rejects(
        runProgram(`process.versions.bun = '1'; await (await import('flotilla/store')).startStore();`),
        /Error: .*with Node/,
      );
      const store = await startStore();
      t.teardown(() => store.close());
      await writeFile(
        join(directory, 'entry.mjs'),
        `import { connect, startStore } from 'flotilla/store';
       connect({ endpoints: ${JSON.stringify(store.endpoints)} }).then(async (client) => {
         console.log(await client.withLock('lock', (lock) => lock.update('key', () => 'written')));
         await client.close();
         await startStore();
       });`,
      );
      for (const [format, file] of [
        ['cjs', 'out.cjs'],
        ['esm', 'out.mjs'],
      ] as const) {
        const flags = ['--bundle', '--platform=node', `--format=${format}`, `--outfile=${file}`];
        await run(join(repository, 'node_modules/esbuild/bin/esbuild'), ['entry.mjs', ...flags], { cwd: directory });
        await t.rejects(run(process.execPath, [file], { cwd: directory }), {
          stdout: 'written\n',
          stderr: /Error: .*--external:flotilla/,
        });
      }
    },
  );

  await t.test('startStore with a dataDir keeps its data from one process to the next', async (t) => {
    const program = (act: string): string => `
      import { Etcd3 } from 'etcd3';
      import { startStore } from 'flotilla/store';
      const store = await startStore({ dataDir: './data' });
      const client = new Etcd3({ hosts: store.endpoints.map((endpoint) => 'http://' + endpoint) });
      ${act}
      client.close();
      await store.close();
    `;
    await runProgram(program(`await client.put('a').value('1');`));
    t.equal(await runProgram(program(`process.stdout.write(await client.get('a').string());`)), '1');
  });

  await t.test(
    'the type declarations of flotilla/store are complete and compile in strict mode',
    fullSizeOnly,
    async (t) => {
      await writeFile(
        join(directory, 'program.ts'),
        `import { type Store, type StoreMember, startStore } from 'flotilla/store';
       const store: Store = await startStore({ members: 3, dataDir: '/nowhere', flags: { 'max-txn-ops': 5 } });
       const leader: StoreMember | undefined = store.members.find((member) => member.leads);
       const endpoints: readonly string[] = store.endpoints;
       // @ts-expect-error: no such option
       await startStore({ member: 3 });
       await Promise.all([leader?.close(), store.close(), store[Symbol.asyncDispose](), endpoints]);
      `,
      );
      const compilerOptions = {
        target: 'es2022',
        module: 'nodenext',
        strict: true,
        noEmit: true,
        skipLibCheck: false,
        types: ['node'],
      };
      await writeFile(join(directory, 'package.json'), '{ "type": "module" }');
      await writeFile(join(directory, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['program.ts'] }));
      const tsc = join(repository, 'node_modules', '.bin', 'tsc');
      const { code, stdout } = await runCommand(tsc, ['-p', directory]);
      t.strictSame({ code, stdout }, { code: 0, stdout: '' });
    },
  );
});
