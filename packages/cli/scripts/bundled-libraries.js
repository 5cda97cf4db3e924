/** The licences of the libraries in the bundle, as their terms want it: each notice travels with the code. */
import { readFileSync, readdirSync } from 'node:fs';

/**
 * @param inputs paths of all bundled files, from the repository's root
 * @returns a text with a section for each library
 */
export function collectLicenses(inputs, root) {
  const directories = inputs.map((path) => /^(?:[^:]*:)?(.*node_modules[/](?:@[^/]+[/])?[^/]+)[/]/.exec(path)?.[1]);
  const sections = [...new Set(directories)].filter(Boolean).map((directory) => {
    const { name, version, license } = JSON.parse(readFileSync(`${root}${directory}/package.json`, 'utf8'));
    const files = readdirSync(`${root}${directory}`).filter((file) => /^(licen[cs]e|notice|copying)/i.test(file));
    const texts = files.map((file) => readFileSync(`${root}${directory}/${file}`, 'utf8').trim());
    return [`${name} ${version} (${license})`, ...texts].join('\n\n');
  });
  return `${sections.sort().join(`\n\n${'-'.repeat(80)}\n\n`)}\n`;
}
