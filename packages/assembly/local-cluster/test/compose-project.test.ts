/** Tests which cluster's record belongs to a Compose project. */
import t from 'tap';
import { type Namesake, matchComposeProject } from '../dist/project/match-compose-project.js';

void t.test(
  'matchComposeProject is certain only if the directory, or the name alone, leads to a cluster',
  async (t) => {
    // Each case has the facts about the command, the records as CLUSTER:DIRECTORY, and the certain and possible records.
    const cases = [
      ['file', '', '', ''],
      ['file own', 'shared:here own:there', 'shared:here', ''],
      ['file own', 'shared:moved', 'shared:moved', ''],
      ['file own', 'shared:here own:here', 'shared:here own:here', ''],
      ['file own', 'shared:there own:gone', 'own:gone', ''],
      ['file own', 'shared:there other:gone', '', ''],
      ['file own', 'shared:gone', '', 'shared:gone'],
      ['file', 'other:here shared:there', 'other:here', ''],
      ['file', 'shared:gone other:there', 'shared:gone', ''],
      ['file', 'other:gone shared:there', '', 'other:gone shared:there'],
      ['name', 'shared:there', 'shared:there', ''],
      ['name', 'other:there', '', 'other:there'],
      ['name own', 'shared:there other:there', '', 'shared:there'],
    ] as const;
    for (const [facts, records, ...expected] of cases) {
      const namesakes = (records.match(/\S+/g) ?? []).map((text) => {
        const [cluster, directory] = text.split(':') as [Namesake['cluster'], string];
        return { text, cluster, directory, fingerprint: directory, isGone: ['gone', 'moved'].includes(directory) };
      });
      const command = { hasFile: facts.includes('file'), hasOwnCluster: facts.includes('own') };
      const { certain, possible } = matchComposeProject(
        { ...command, directory: 'here', fingerprint: 'moved' },
        namesakes,
      );
      t.strictSame(
        [certain, possible].map((some) => some.map(({ text }) => text).join(' ')),
        expected,
        `${facts}: ${records}`,
      );
    }
  },
);
