/**
 * Conformance tests for the space quota: a member reaches it, raises a NOSPACE alarm, and an operator clears the alarm.
 */
import { etcdserverpb, toId } from '@flotilla/wire';
import { type Client, bytes, number } from './support/client.ts';
import { conformance, refusal } from './support/rules.ts';

const { GET, DEACTIVATE } = etcdserverpb.AlarmRequest.AlarmAction;
const { NOSPACE } = etcdserverpb.AlarmType;
const full = '8 etcdserver: mvcc: database space exceeded';
const mebibyte = 1024 * 1024;

/** Puts 1 MiB values until a put is rejected, and returns the gRPC error as `code message`. */
async function fill(client: Client, key: Uint8Array): Promise<string> {
  for (let i = 0; i < 64; i++) {
    const answer = await refusal(client.kv.Put({ key, value: Buffer.alloc(mebibyte, i) }));
    if (answer !== 'answered') return answer;
  }
  return 'never refused';
}

conformance(
  'Quota',
  ({ rule }) => {
    rule(
      'a member that reaches its quota rejects puts and raises a NOSPACE alarm, after which all members reject puts',
      async ({ t, clients, client, key }) => {
        t.equal(await fill(client, key('a')), full);
        const { header } = await client.maintenance.Status({});
        for (const one of clients) {
          const { alarms } = await one.maintenance.Alarm({ action: GET });
          t.ok(alarms.some(({ memberID, alarm }) => toId(memberID) === toId(header?.member_id) && alarm === NOSPACE));
          t.equal(await refusal(one.kv.Put({ key: key('small') })), full, 'now all of them refuse');
        }
      },
    );

    rule(
      'freeing space does not clear a NOSPACE alarm, and puts succeed again only after the alarm is deactivated',
      async ({ t, client, key }) => {
        const { header } = await client.kv.DeleteRange({ key: bytes('r000/'), range_end: bytes('r0000') });
        await client.kv.Compact({ revision: header?.revision ?? 0, physical: true });
        await client.maintenance.Defragment({});
        t.equal(await refusal(client.kv.Put({ key: key('a') })), full);
        const { alarms } = await client.maintenance.Alarm({ action: GET });
        for (const { memberID = null } of alarms) {
          await client.maintenance.Alarm({ action: DEACTIVATE, memberID, alarm: NOSPACE });
        }
        t.equal(await refusal(client.kv.Put({ key: key('a') })), 'answered');
        t.equal(number((await client.kv.Range({ key: key('a') })).count), 1);
      },
    );
  },
  { all: { 'quota-backend-bytes': 16 * mebibyte } },
);
