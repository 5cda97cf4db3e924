/** Tests that the commands in remedies are safe to paste, whatever a tenant has named an object. */
import t from 'tap';
import { findingAbout } from '../dist/checks.js';

const cases = {
  web: 'kubectl describe poddisruptionbudget web -n shop',
  'a$(touch marker)': "kubectl describe poddisruptionbudget 'a$(touch marker)' -n shop",
  '--server=elsewhere': 'kubectl describe poddisruptionbudget -n shop -- --server=elsewhere',
};

for (const [name, command] of Object.entries(cases)) {
  void t.test(`the name ${name} stays a name in the remedy`, async (t) => {
    const object = { kind: 'PodDisruptionBudget', metadata: { name, namespace: 'shop' } };
    t.equal(findingAbout(object, 'process-failing', 'is stuck').remedy, `see \`${command}\``);
  });
}
