// Page of one recorded session.

import './archive.css';
import { Download, Play, SquareTerminal } from 'lucide-preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { asError, path, send } from '../api';
import { download } from '../download';
import { can, read } from '../live';
import { Menu } from '../menu';
import { MissingScope } from '../missing_scope';
import type { GetRecordingResponse as Details, Recording } from '../openapi';
import { link } from '../route';
import { exactDuration, exactTime, size, withoutControls } from '../text';
import { Button, Copyable, Empty, Facts, Loaded, Message, Notice, Page, Section } from '../ui';
import { NodeName, Source, ownerName } from './parties';

const SCOPE = 'recordings:read';
const SPEEDS = [1, 2, 4, 16];
/** Time for the largest recording on a slow line. */
const DOWNLOAD_MS = 300_000;

export const sessionLink = (id: string) => `#/sessions/${id}`;

export const lengthOf = ({ started, ended }: Recording) => exactDuration(Date.parse(ended) - Date.parse(started));

/** Returns the account, or the container of a session of `kubectl`. */
export const accountOf = ({ container, localUser }: Recording) => withoutControls(container || localUser);

export function Session({ id }: { id: string }) {
  const details = read<Details>(`/v1/recording/${encodeURIComponent(id)}`);
  const found = details.data?.recording;
  const show = (data: Details) => (
    <>
      {data.recording.ending === 'interrupted' && (
        <Notice tone="warn">The recording was interrupted. The session may have gone on.</Notice>
      )}
      <Replay id={data.recording.id} />
      <About details={data} />
    </>
  );
  return (
    <Page
      title={found ? `${ownerName(found.source)} on ${found.server.node}` : 'Session'}
      summary={found && `${exactTime(found.started)}, ${lengthOf(found)}`}
      back={['Sessions', '#/sessions']}
    >
      <Loaded from={details} show={show} />
    </Page>
  );
}

/** Requests the recording only when the person asks for it, and only once, because each request is audited. */
function Replay({ id }: { id: string }) {
  const file = useRef<Promise<Blob> | undefined>(undefined);
  const [cast, setCast] = useState<string | undefined>(undefined);
  const [[isLoading, failure], setState] = useState([false, '']);
  const [speed, setSpeed] = useState(1);
  async function withFile(use: (blob: Blob) => unknown) {
    setState([true, '']);
    try {
      file.current ??= send(path`GET /v1/recording/${id}/cast`, { timeoutMs: DOWNLOAD_MS }).then((one) => one.blob());
      await use(await file.current);
      setState([false, '']);
    } catch (error) {
      file.current = undefined;
      setState([false, asError(error).message]);
    }
  }
  if (!can(SCOPE))
    return (
      <Section title="Recording">
        <MissingScope what="Playing a recording" scopes={[SCOPE]} />
      </Section>
    );
  const speeds = SPEEDS.map((factor) => ({ label: `${factor}×`, onSelect: () => setSpeed(factor) }));
  const actions = (
    <>
      <Menu label={`Speed: ${speed}×`} items={speeds}>
        Speed: {speed}×
      </Menu>
      <Button icon={Download} onClick={() => withFile((blob) => download(`${id}.cast`, blob))}>
        Download
      </Button>
    </>
  );
  const play = (
    <Button kind="primary" icon={Play} onClick={() => withFile(async (blob) => setCast(await blob.text()))}>
      Play
    </Button>
  );
  return (
    <Section title="Recording" summary="Pauses are shortened to two seconds." actions={actions}>
      {failure && (
        <Notice tone="bad">
          <Message text={failure} />
        </Notice>
      )}
      {cast === undefined ? (
        <Empty icon={SquareTerminal} title={isLoading ? 'Loading…' : 'Replay this session'} action={play}>
          The audit log records who plays or downloads a recording.
        </Empty>
      ) : (
        <Player cast={cast} speed={speed} />
      )}
    </Section>
  );
}

/** The frame has an origin of its own, so it can reach neither this page nor its key. */
function Player({ cast, speed }: { cast: string; speed: number }) {
  const frame = useRef<HTMLIFrameElement>(null);
  const [isLoaded, setLoaded] = useState(false);
  useEffect(() => {
    if (!isLoaded) return;
    frame.current!.contentWindow!.postMessage({ cast, speed }, '*');
    frame.current!.focus();
  }, [isLoaded, cast, speed]);
  return (
    <iframe
      ref={frame}
      class="player"
      title="Player"
      sandbox="allow-scripts"
      allow="fullscreen *"
      src="console/player"
      onLoad={() => setLoaded(true)}
    />
  );
}

function About({ details: { recording, parts, auditRecord } }: { details: Details }) {
  const { command, container, localUser } = recording;
  const partLink = (id: string) => {
    const name = `Part ${id.split('.')[1] ?? 1}`;
    return [id === recording.id ? <strong>{name}</strong> : <a href={sessionLink(id)}>{name}</a>, ' '];
  };
  const session = {
    Who: <Source of={recording.source} />,
    Server: <NodeName of={recording.server} />,
    'Local user': withoutControls(localUser),
    Container: withoutControls(container),
    Command: command ? <code>{withoutControls(command)}</code> : command === '' && 'A shell',
    Started: exactTime(recording.started),
    Ended: recording.ending === 'continued' ? 'Continued in the next part' : exactTime(recording.ended),
    Parts: parts.length > 1 && parts.map(partLink),
  };
  const file = {
    ID: <Copyable text={recording.id} />,
    Recorder: recording.recorder,
    Size: size(recording.bytes),
    'SHA-256': <Copyable text={recording.sha256} />,
    'Audit record': auditRecord ? (
      <a href={link('audit', { record: auditRecord })}>Record {auditRecord}</a>
    ) : (
      'Deleted by retention'
    ),
  };
  return (
    <div class="columns">
      <Section title="Session">
        <Facts facts={session} />
      </Section>
      <Section title="Archive">
        <Facts facts={file} />
      </Section>
    </div>
  );
}
