/** Tests the version that the API server and the kubelets report. */
import { readFileSync } from 'node:fs';
import { gitVersion } from '@flotilla/api';
import t from 'tap';

void t.test("the reported version ends with the package's", async (t) => {
  const { version } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8')) as {
    version: string;
  };
  t.equal(gitVersion.split('+')[1], `flotilla.${version}`);
});
