/** The differences from Kubernetes that docs/divergence.md accepts. */
import { readFileSync } from 'node:fs';

/** Reads the patterns in the first column of the table under `### heading`. In a pattern, `*` stands for any text. */
export function acceptedUnder(heading: string): (difference: string) => boolean {
  const document = readFileSync(new URL('../../docs/divergence.md', import.meta.url), 'utf8');
  const section = document.split(/^#+ /mu).find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`docs/divergence.md has no section "${heading}"`);
  const cells = section.split('\n').flatMap((line) => (line.startsWith('|') ? [line.split('|')[1] ?? ''] : []));
  const patterns = [...cells.join('').matchAll(/`([^`]+)`/gu)].map(([, pattern = '']) => {
    return new RegExp(`^${pattern.replace(/[$()+.?[\\\]^{|}]/gu, '\\$&').replaceAll('*', '.*')}$`, 'u');
  });
  return (difference) => patterns.some((pattern) => pattern.test(difference));
}
