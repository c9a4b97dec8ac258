// Streams of the audit log, of connections and of sessions to other systems.

import { Pencil, Play, Trash2 } from 'lucide-preact';
import { path } from '../api';
import { only } from '../edits';
import { DialogButton, type Values, dialogItem } from '../form';
import { takeOver } from '../keys/take_over';
import { can, change, read } from '../live';
import { Menu } from '../menu';
import type { LogStream, ListLogStreamsResponse as Streams } from '../openapi';
import { blame } from '../pickers';
import { Table } from '../table';
import { Loaded, Message, Section, Status, Time } from '../ui';
import { NEW_FIELDS, RECORDS, destinationOf, fieldsOf } from './stream_form';

const STREAMS = '/v1/log-stream';
const TESTED = <p>The stream is saved only if the receiver accepts a test record.</p>;

function stateOf({ paused, failure, waitingSince }: LogStream) {
  const problem = paused ?? failure;
  return (
    <>
      <Status tone={problem ? 'bad' : 'good'}>{paused ? 'Paused' : failure ? 'Failing' : 'Delivering'}</Status>
      {problem && (
        <small>
          <Message text={problem} />
        </small>
      )}
      {waitingSince && (
        <small>
          The oldest waiting record was written <Time at={waitingSince} />.
        </small>
      )}
    </>
  );
}

const COLUMNS = {
  Stream: (stream: LogStream) => [<strong>{stream.name}</strong>, <small>{stream.summary}</small>],
  Records: (stream: LogStream) => RECORDS[stream.records],
  State: stateOf,
  'Last record': ({ lastRecord }: LogStream) => (lastRecord === '0' ? 'None yet' : lastRecord),
  Created: (stream: LogStream) => <Time at={stream.createdAt} />,
};

export function LogStreams() {
  const show = ({ streams }: Streams) => (
    <Table rows={streams} columns={COLUMNS} id={(stream) => stream.name} actions={actions} empty="No log streams." />
  );
  return (
    <Section
      title="Log streams"
      summary="Send the audit log, connections or sessions to another system. Each record arrives at least once."
      actions={can('logs:configuration') && <DialogButton dialog={create}>Create log stream</DialogButton>}
    >
      <Loaded from={read<Streams>(STREAMS)} show={show} />
    </Section>
  );
}

const create = () => ({
  title: 'Create a log stream',
  content: TESTED,
  fields: NEW_FIELDS,
  action({ name, records, ...values }: Values) {
    const filled = new Set(Object.keys(values).filter((field) => values[field]));
    return change(`POST ${STREAMS}`, { name, records, destination: destinationOf(only(values, filled)) }).catch(
      blame(({ location }) => location.split('destination.')[1] ?? false),
    );
  },
});

function actions(stream: LogStream) {
  if (!can('logs:configuration')) return null;
  const [name, route] = [`log stream ${stream.name}`, path`/v1/log-stream/${stream.name}`];
  const edit = () => ({
    title: `Edit ${name}`,
    content: TESTED,
    submit: 'Save',
    isEdit: true,
    fields: fieldsOf(stream),
    action: (values: Values, edited: Set<string>) => change(`PATCH ${route}`, destinationOf(only(values, edited))),
  });
  const resume = () => ({
    title: `Take over ${name}`,
    content: (
      <p>
        Its holder has left or has lost the right to the audit log. If you take it over, it sends all waiting and future
        records to this receiver: <code>{stream.summary}</code>
      </p>
    ),
    action: () => takeOver(`stream:${stream.name}`),
  });
  const remove = () => ({
    title: `Delete ${name}`,
    content: <p>The receiver keeps what it has, and gets no further records. This cannot be undone.</p>,
    action: () => change(`DELETE ${route}`),
  });
  const items = [
    !!stream.paused && dialogItem('Take over', resume, { icon: Play }),
    dialogItem('Edit', edit, { icon: Pencil }),
    dialogItem('Delete', remove, { icon: Trash2, isDestructive: true }),
  ];
  return <Menu label={`Actions for ${name}`} items={items} />;
}
