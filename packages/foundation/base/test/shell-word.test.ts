/** Tests the quoting of words for a shell, with a real shell. */
import { execFileSync } from 'node:child_process';
import fc from 'fast-check';
import t from 'tap';
import { shellWord } from '../dist/index.js';

void t.test('a shell reads every quoted word back unchanged', async (t) => {
  const pieces = fc.constantFrom(...`a1 \t\n'"\\$\`(){}[]<>|&;*?~#!=%,-é`.split(''), '$(echo x)', '$HOME');
  const words = fc.sample(fc.string({ unit: pieces, maxLength: 8 }), { numRuns: 1000, seed: 1 });
  const printed = execFileSync('sh', ['-c', `printf '%s\\0' ${words.map(shellWord).join(' ')}`], { encoding: 'utf8' });
  t.strictSame(printed.split('\0').slice(0, -1), words);
});

void t.test('an ordinary name or path gets no quotes', async (t) => {
  const words = ['web-1', '/var/lib/flotilla', 'a=b,c', '10.0.0.1:80'];
  t.strictSame(words.map(shellWord), words);
});
