/** Tests Mailbox, which passes a write to the file thread through shared memory. */
import t from 'tap';
import { Mailbox, mailboxBytes } from '@flotilla/store-server';

/** Returns the writer's and the file thread's Mailbox over the same shared memory. */
function ends(): { readonly writer: Mailbox; readonly thread: Mailbox } {
  const memory = new SharedArrayBuffer(mailboxBytes);
  return { writer: new Mailbox(memory), thread: new Mailbox(memory) };
}

const shared = (text: string): Buffer => {
  const bytes = Buffer.from(new SharedArrayBuffer(64));
  bytes.write(text, 8, 'latin1');
  return bytes;
};

t.test(
  'Mailbox passes a write to the file I/O thread exactly once and unchanged, if the data is in a shared buffer that both threads know',
  async (t) => {
    const { writer, thread } = ends();
    const memory = shared('mark, record');
    t.equal(thread.take(), undefined);
    t.notOk(writer.put(7, [0, memory.subarray(8, 12), 1]), 'nobody knows this memory yet');
    t.equal(thread.take(), undefined);
    const message = [0, memory.subarray(0, 1), 1];
    writer.learn(message);
    thread.learn(message);
    const far = 2 ** 40 + 1;
    t.ok(writer.put(7, [4096, memory.subarray(8, 12), 1, far, memory.subarray(14, 20), 3]));
    t.strictSame(thread.take(), {
      fd: 7,
      writes: [4096, new Uint8Array(Buffer.from('mark')), 1, far, new Uint8Array(Buffer.from('record')), 3],
    });
    t.equal(thread.take(), undefined);
  },
);

t.test(
  'Mailbox.put declines a write that has more than four parts, or whose data is not in a shared buffer that the file I/O thread knows',
  async (t) => {
    const { writer, thread } = ends();
    const memory = shared('bytes');
    writer.learn([0, memory, 1]);
    t.notOk(writer.put(7, [0, memory, 1, 64, Buffer.from('own'), 1]));
    t.notOk(writer.put(7, [0, shared('other'), 1]));
    t.notOk(writer.put(7, Array.from({ length: 5 }, () => [0, memory, 1]).flat()));
    t.equal(thread.take(), undefined);
    const grown = shared('grown');
    writer.learn([0, grown, 1]);
    thread.learn([0, grown, 1]);
    t.ok(writer.put(7, [0, grown.subarray(8, 13), 1]));
    t.strictSame(thread.take(), { fd: 7, writes: [0, new Uint8Array(Buffer.from('grown')), 1] });
  },
);

t.test(
  'Mailbox.sleep does not miss a wake-up that arrives just before the file I/O thread goes to sleep',
  async (t) => {
    const { writer, thread } = ends();
    const heard = thread.rings;
    writer.ring();
    thread.sleep(heard);
    t.equal(thread.rings, heard + 1);
  },
);
