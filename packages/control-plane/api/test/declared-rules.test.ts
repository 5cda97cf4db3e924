/**
 * Kubernetes declares some validation rules with `+k8s:` markers. Flotilla does not interpret these markers, so this
 * test checks that no served type has one.
 */
import { readFileSync } from 'node:fs';
import { builtinKinds } from '@flotilla/api';
import t from 'tap';
import { publishedNames } from '../gen/fields.js';

const facts = readFileSync(new URL('../facts/fields.tsv', import.meta.url), 'utf8');

/** Markers that are not validation rules: they declare how a list merges and which subresources a kind has. */
const noRules = new Set(['+k8s:listType', '+k8s:supportsSubresource']);

/**
 * The lines with a `+k8s:` validation marker in the table of Kubernetes API fields. Each comes with its group version,
 * such as `scheduling/v1alpha2`.
 */
const rules = facts.split(/^# (?=\w+\/v\w+$)/mu).flatMap((text) => {
  const [section = '', ...lines] = text.split('\n');
  return lines.flatMap((line) =>
    (line.match(/\+k8s:\w+/gu) ?? []).filter((marker) => !noRules.has(marker)).map(() => ({ section, line })),
  );
});

void t.test(
  'no served API type has a +k8s: validation marker, because Flotilla does not enforce these markers',
  (t) => {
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
  },
);
