/** The README's commands for a laptop, as they are written. `test/embedding` runs its programs, and `machines/` its `init` and `join`. */
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { flotillaCommand, runCommand } from './support/cluster.ts';
import { give, unprivilegedUser } from './support/unprivileged.ts';
import { missingTools } from './support/tools.ts';
import { until } from './support/until.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const readme = readFileSync(join(root, 'README.md'), 'utf8');

function commandsUnder(heading: string): readonly string[] {
  const [, section = ''] = readme.split(`## ${heading}\n`);
  return /```sh\n(.*?)\n```/s.exec(section)?.[1]?.split('\n') ?? [];
}

t.test('the README has under 900 words, and the index names every page of the docs', async (t) => {
  t.ok(readme.split(/\s+/).filter((word) => /\w/.test(word)).length < 900);
  const index = readFileSync(join(root, 'docs/README.md'), 'utf8');
  const pages = readdirSync(join(root, 'docs')).filter((name) => name.endsWith('.md'));
  t.strictSame(
    pages.filter((name) => !index.includes(`(${name})`)),
    ['README.md'],
  );
});

t.test('an ordinary user follows the README', { skip: missingTools('curl') }, async (t) => {
  const home = mkdtempSync(join(tmpdir(), 'flotilla-readme-'));
  const user = unprivilegedUser(flotillaCommand);
  give(home, user);
  const type = (command: string) => {
    const script = [...commandsUnder('The `flotilla` command'), 'cd', command].join('\n');
    return runCommand('sh', ['-ec', script], { ...user, cwd: root, env: { PATH: process.env['PATH'], HOME: home } });
  };
  t.teardown(async () => {
    await type('flotilla destroy --yes');
    rmSync(home, { recursive: true });
  });

  let printed = '';
  for (const command of commandsUnder('On a laptop')) {
    if (command.startsWith('curl')) await until('a pod answers', async () => (await type(command)).code === 0, 1000);
    const { code, stdout, stderr } = await type(command);
    t.equal(code, 0, command, { stderr });
    printed += stdout;
  }
  t.match(printed, /hello from web-.*node-2.*is down.*is destroyed/s);
});
