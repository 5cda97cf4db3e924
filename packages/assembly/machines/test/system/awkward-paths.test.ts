/** Sends awkward state directories through a machine's systemd unit. */
import { awkwardTexts } from '@flotilla/base/test/support/awkward-texts';
import { stateDirectory } from '@flotilla/cluster';
import t from 'tap';
import { unitText } from '../../dist/system/systemd-units.js';

void t.test("a state directory's path adds no setting to a machine's unit, and removes none", async (t) => {
  const keysOf = (text: string): string =>
    unitText(stateDirectory('c', `/p${text}`))
      .replaceAll('\\\n', ' ')
      .split(/[\r\n]/)
      .map((line) => line.replace(/=.*/s, ''))
      .join();
  t.strictSame(new Set(awkwardTexts.map(keysOf)), new Set([keysOf('')]));
});
