/** Kubernetes declares some rules of validation as `+k8s:` markers. Nothing here reads such markers, so no served type may have one. */
import { readFileSync } from 'node:fs';
import { builtinKinds } from '@flotilla/api';
import t from 'tap';
import { publishedNames } from '../gen/fields.js';

const facts = readFileSync(new URL('../facts/fields.tsv', import.meta.url), 'utf8');

/** These markers tell how lists merge and which endpoints a kind has. */
const noRules = new Set(['+k8s:listType', '+k8s:supportsSubresource']);

/** Every marker that is a rule, with the section that has it, such as `scheduling/v1alpha2`. */
const rules = facts.split(/^# (?=\w+\/v\w+$)/mu).flatMap((text) => {
  const [section = '', ...lines] = text.split('\n');
  return lines.flatMap((line) =>
    (line.match(/\+k8s:\w+/gu) ?? []).filter((marker) => !noRules.has(marker)).map(() => ({ section, line })),
  );
});

void t.test('no served type has a marker that is a rule of validation', (t) => {
  const unserved = 'scheduling/v1alpha2';
  const prefix = publishedNames[unserved] ?? '';
  t.notOk(
    builtinKinds.kinds.some(({ model }) => model.name.startsWith(prefix)),
    `${unserved} is not served`,
  );
  t.ok(
    rules.some(({ section }) => section === unserved),
    'the markers are found',
  );
  t.same(
    rules.filter(({ section }) => section !== unserved),
    [],
    'write such a rule by hand, with cases in test/rules/',
  );
  t.end();
});
