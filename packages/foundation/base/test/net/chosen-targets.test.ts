/** Tests the checks that decide which addresses a machine may connect to on behalf of a namespace. */
import dns from 'node:dns/promises';
import { syncBuiltinESMExports } from 'node:module';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import {
  type AddressHolder,
  type Dial,
  type TargetTrust,
  allowedAddresses,
  checkName,
  checkedDial,
  isOwnAddress,
  targetRefusal,
} from '@flotilla/base';

t.test(
  "targetRefusal allows or forbids connecting to an IP address depending on the address's owner and the requesting namespace's trust level",
  (t) => {
    const trusts: readonly TargetTrust[] = ['tenant', 'privileged', 'administrator'];
    const cases = `
    address          holder     pods       tenant privileged administrator
    203.0.113.9      outside    routed     yes    yes        yes
    10.244.0.3       namespace  routed     yes    yes        yes
    10.244.0.3       cluster    routed     no     no         yes
    fd00:10:244::3   cluster    routed     no     no         yes
    192.0.2.11       machine    routed     no     yes        yes
    127.0.0.1        machine    routed     no     no         no
    ::1              outside    routed     no     no         no
    127.0.0.1        namespace  routed     no     no         no
    0.0.0.0          outside    routed     no     no         no
    169.254.169.254  outside    routed     no     no         no
    169.254.169.254  namespace  loopback   no     no         no
    127.1.0.2        namespace  loopback   yes    yes        yes
    127.1.0.3        cluster    loopback   no     no         yes
    127.0.0.1        outside    loopback   no     yes        yes`;
    for (const line of cases.trim().split('\n').slice(1)) {
      const [address = '', holder, pods, ...wanted] = line.trim().split(/\s+/u);
      const facts = { holder: holder as AddressHolder, onLoopback: pods === 'loopback' };
      const found = trusts.map((trust) => (targetRefusal(address, { ...facts, trust }) === undefined ? 'yes' : 'no'));
      t.same(found, wanted, line.trim());
    }
    t.end();
  },
);

t.test(
  'allowedAddresses and checkName canonicalize alternative notations of an IP address before checking it',
  async (t) => {
    const check = (address: string) => Promise.resolve(address === '10.244.0.3' ? 'it is taken' : undefined);
    const refused = { code: 'ADDRESS_FORBIDDEN', message: 'it is taken' };
    for (const host of ['10.244.0.3', '10.244.3', '0xaf40003', '183762947', '::ffff:10.244.0.3', '::ffff:af4:3']) {
      await t.rejects(allowedAddresses(host, check), refused, host);
      await t.rejects(checkName(host, check), refused, host);
    }
    t.same(await allowedAddresses('FD00:0::5', check), [{ address: 'fd00::5', family: 6 }]);
  },
);

t.test(
  'checkedDial connects to the IP address that it checked, so a second DNS lookup cannot change the target',
  async (t) => {
    const dial: Dial = ({ host }) => Promise.reject(new Error(`dialed ${host}`));
    const dialing = checkedDial(dial, () => Promise.resolve(undefined))({ host: 'localhost', port: 80 });
    await t.rejects(dialing, { message: 'dialed 127.0.0.1' });
  },
);

t.test("isOwnAddress distinguishes the machine's own addresses from remote ones", async (t) => {
  t.same(await Promise.all(['127.0.0.9', '203.0.113.9'].map((address) => isOwnAddress(address))), [true, false]);
});

t.test(
  "a namespace's slow DNS lookups occupy only one resolver thread and do not delay other namespaces",
  async (t) => {
    const [original, started] = [dns.lookup, [] as string[]];
    let answerSlowNames = (): void => {};
    const slowAnswer = new Promise<void>((resolve) => (answerSlowNames = resolve));
    const replaceLookup = (lookup: unknown): void => {
      Object.assign(dns, { lookup });
      syncBuiltinESMExports();
    };
    replaceLookup(async (host: string) => {
      started.push(host);
      if (host.startsWith('slow')) await slowAnswer;
      if (host === 'slow-0') throw new Error('timed out');
      return [{ address: '203.0.113.9', family: 4 }];
    });
    t.teardown(() => replaceLookup(original));
    const checkFor = (namespace: string) => Object.assign(() => Promise.resolve(undefined), { namespace });

    const slowNames = Array.from({ length: 200 }, (_, index) => `slow-${index % 100}`);
    const slow = Promise.allSettled(slowNames.map((host) => allowedAddresses(host, checkFor('attacker'))));
    await allowedAddresses('quick', checkFor('victim'));
    await allowedAddresses('203.0.113.9', checkFor('attacker'));
    await setImmediate();
    t.same(started, ['slow-0', 'quick', '203.0.113.9']);
    await t.rejects(checkName('another', checkFor('attacker')), { code: 'LOOKUPS_BUSY' }, 'no name passes unchecked');

    answerSlowNames();
    const failed = (await slow).filter(({ status }) => status === 'rejected');
    t.equal(failed.length, 2, 'a failed lookup fails only its own callers');
    t.equal(started.length, 102, 'callers share the lookup of a name');
    await t.resolves(checkName('another', checkFor('attacker')));
  },
);
