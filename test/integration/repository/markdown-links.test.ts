/** Checks that the links between the repository's Markdown pages still work after a page or a heading was renamed. */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { root } from '../../support/runner/suites.ts';
import { workspaces } from '../../support/workspaces.ts';

const groups = [...workspaces.values()].map((directory) => dirname(directory));
const pages = [...new Set(['.', 'bench', 'docs', ...groups, ...workspaces.values()])].flatMap((directory) =>
  readdirSync(join(root, directory), { recursive: directory === 'docs', encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join(directory, name)),
);

const readProse = (page: string): string => readFileSync(join(root, page), 'utf8').replace(/^ *```[^]*?^ *```/gm, '');

/** Returns the anchor that GitHub generates for each heading of a page. */
function listAnchors(page: string): readonly string[] {
  return [...readProse(page).matchAll(/^#+ (.*)/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );
}

function findBrokenLinks(page: string): readonly string[] {
  const links = [...readProse(page).matchAll(/\]\((?![a-z]+:)([^)\s]+)\)/g)].map(([, link = '']) => link);
  return links.filter((link) => {
    const [path = '', anchor] = link.split('#');
    const target = path === '' ? page : join(dirname(page), path);
    return !existsSync(join(root, target)) || (anchor !== undefined && !listAnchors(target).includes(anchor));
  });
}

void t.test('every relative link in a Markdown page leads to an existing file and heading', async (t) => {
  t.ok(pages.includes('docs/README.md'));
  t.strictSame(
    pages.flatMap((page) => findBrokenLinks(page).map((link) => `${page}: ${link}`)),
    [],
  );
});
