/** Generates the strings that tests send through every script, unit, config file and output format. */
import fc from 'fast-check';
import { seed } from './test-run.ts';

const pieces = [
  ...'a1 \t\n\r\'"\\$`(){}[]<>|&;*?~#!=%,:-é\x07\x7f\x85\x9b\u2028'.split(''),
  '$(echo x)',
  '$HOME',
  '%h',
  '\x1b[2J',
  '\x1b]0;',
  '\n---\n',
  'yes',
  '0440',
  'a: b',
  ' \n',
];

export const awkwardTexts = fc.sample(fc.string({ unit: fc.constantFrom(...pieces), maxLength: 6 }), {
  numRuns: 400,
  seed,
});
