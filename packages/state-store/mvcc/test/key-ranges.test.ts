/** Tests which key ranges a user's merged permissions cover, against a model that checks every key individually. */
import fc from 'fast-check';
import t from 'tap';
import { READ, addUsers, authStore, bytes, read } from './support/auth-harness.ts';

/** Generates short keys over a small alphabet, so that random ranges often touch or overlap. */
const key = fc.string({ unit: fc.constantFrom('a', 'b', 'c'), minLength: 1, maxLength: 2 });
const end = fc.oneof(fc.constant(''), fc.constant('\0'), key);
const range = fc.tuple(key, end);
type Range = readonly [key: string, end: string];

/**
 * The letters from which `keys` is built. `keys` has every key that can affect a permission check in this test: each
 * key of up to two letters, and its immediate successors in byte order.
 */
const letters = ['a', 'b', 'c', 'd'];
const shorter = ['', ...letters, ...letters.flatMap((one) => letters.map((other) => one + other))];
const keys = shorter.flatMap((name) => [name, `${name}\0`, `${name}\0\0`]).filter((name) => name !== '');

function holds([first, end]: Range, name: string): boolean {
  if (end === '') return name === first;
  return name >= first && (end === '\0' || name < end);
}

const isValid = ([first, end]: Range): boolean => end === '' || end === '\0' || first < end;

t.test("a range read is permitted if and only if the user's permissions cover every key in the range", (t) => {
  const property = fc.property(fc.array(range, { maxLength: 4 }), range, (granted, asked) => {
    const auth = authStore();
    addUsers(auth, 'u');
    const valid = granted.filter(isValid);
    for (const [first, end] of valid) auth.allow('u', READ, first, end);
    auth.enable();
    const isGranted = (name: string): boolean => valid.some((range) => holds(range, name));
    // A range that ends before it starts is permitted if its start key is permitted.
    const wanted = isValid(asked) ? keys.filter((name) => holds(asked, name)) : [asked[0]];
    const isOpen = asked[1] === '\0';
    const expected = wanted.every(isGranted) && (!isOpen || valid.some(([, end]) => end === '\0'));
    const answer = read(auth, { key: bytes(asked[0]), range_end: bytes(asked[1]) }, auth.as('u'));
    return answer === (expected ? 'ok' : 'permissionDenied');
  });
  t.doesNotThrow(() => fc.assert(property, { numRuns: 3000 }));
  t.end();
});
