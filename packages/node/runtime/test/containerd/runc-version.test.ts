/** Tests the warning about runc versions with known mount vulnerabilities. */
import t from 'tap';
import { runcVersionWarning } from '../../dist/containerd/runc-version.js';

void t.test(
  'runcVersionWarning warns only about runc versions that lack the fixes for the mount race vulnerabilities',
  async (t) => {
    const warningFor = (version: string) => runcVersionWarning(`runc version ${version}\nspec: 1.2.0\n`);
    for (const version of ['1.0.0~rc93+ds1', '1.1.5+ds1', '1.1.15', '1.2.7', '1.3.2'])
      t.match(warningFor(version), `runc ${version} lets a hostile pod`);
    for (const version of ['1.2.8', '1.2.10', '1.3.3-0ubuntu1', '1.4.0', '1.10.0', '2.0.0'])
      t.equal(warningFor(version), undefined, version);
    t.equal(runcVersionWarning('crun version 1.8.1'), undefined);
  },
);
