// Previews an object without executing its content. HTML is shown as source, and SVG is shown in an <img>, which
// disables scripts. A PDF is shown by the browser's own viewer, which is isolated from the console.

import { useMemo, useState } from "preact/hooks";
import { s3, s3Url } from "../../api/client";
import { queryString } from "../../api/http";
import { formatBytes } from "../../format";
import { useLoad } from "../../hooks";
import { Button, Card, Empty, Loaded, SelectField, visibleName } from "../../ui";
import { nameOf } from "../paths";
import type { ObjectName } from "../s3/objects";
import { decode, ENCODINGS, type Excerpt, guessEncoding } from "./encoding";

const PDF = "application/pdf";
const TEXT_BYTES_MAX = 128 * 1024;
/** Larger images are loaded only on request. */
const IMAGE_BYTES_MAX = 32 * 1024 * 1024;

/** Fallbacks for objects stored with a generic content type, which is the default of most SDKs. */
const MEDIA_TYPES: [RegExp, string][] = [
  [/\.a?png$/i, "image/png"],
  [/\.jpe?g$/i, "image/jpeg"],
  [/\.gif$/i, "image/gif"],
  [/\.webp$/i, "image/webp"],
  [/\.avif$/i, "image/avif"],
  [/\.bmp$/i, "image/bmp"],
  [/\.ico$/i, "image/x-icon"],
  [/\.svg$/i, "image/svg+xml"],
  [/\.mp3$/i, "audio/mpeg"],
  [/\.m4a$/i, "audio/mp4"],
  [/\.wav$/i, "audio/wav"],
  [/\.flac$/i, "audio/flac"],
  [/\.(og[ga]|opus)$/i, "audio/ogg"],
  [/\.(mp4|m4v|mov)$/i, "video/mp4"],
  [/\.(webm|mkv)$/i, "video/webm"],
  [/\.pdf$/i, PDF],
];

interface Props {
  object: ObjectName;
  headers: Headers;
}

export function Preview(props: Props) {
  const { object, headers } = props;
  const bytes = Number(headers.get("content-length"));
  const [showImage, setShowImage] = useState(bytes <= IMAGE_BYTES_MAX);
  // Media that fails to load may be text. For example, browsers assign video/mp2t to TypeScript files.
  const [failed, setFailed] = useState(false);
  const type =
    /^(image|audio|video)\/[\w.+-]+|^application\/pdf\b/.exec(
      headers.get("content-type")?.toLowerCase() ?? "",
    )?.[0] ?? MEDIA_TYPES.find(([name]) => name.test(object.key))?.[1];
  const content = () => {
    if (bytes === 0) return <Empty icon="file" title="This object is empty" />;
    if (!type || failed) return <TextPreview {...props} />;
    if (type === PDF) return <PdfPreview {...props} />;
    // S3 ignores `etag`. It prevents the browser from showing a cached image after the key is overwritten.
    const src = s3Url({ ...object, "response-content-type": type, etag: headers.get("etag") ?? "" });
    const media = { class: "object-media", src, onError: () => setFailed(true) };
    const name = visibleName(nameOf(object.key));
    if (type.startsWith("audio/")) return <audio {...media} controls preload="metadata" aria-label={name} />;
    if (type.startsWith("video/")) return <video {...media} controls preload="metadata" aria-label={name} />;
    if (showImage) return <img {...media} alt={name} />;
    return (
      <Empty
        title={`Large image (${formatBytes(bytes)})`}
        action={<Button onClick={() => setShowImage(true)}>Load preview</Button>}
      />
    );
  };
  return <Card title="Preview">{content()}</Card>;
}

/** Waits for a click, because the viewer downloads the whole object and may run the document's form scripts. */
function PdfPreview({ object, headers }: Props) {
  const [shown, setShown] = useState(false);
  const title = `PDF document (${formatBytes(headers.get("content-length") ?? 0)})`;
  if (!navigator.pdfViewerEnabled) {
    return (
      <Empty icon="file" title={title}>
        This browser has no PDF viewer. Download the object to open it.
      </Empty>
    );
  }
  if (!shown)
    return (
      <Empty
        icon="file"
        title={title}
        action={<Button onClick={() => setShown(true)}>Load preview</Button>}
      />
    );
  return (
    <iframe
      title={visibleName(nameOf(object.key))}
      src={`api/pdf${queryString({ ...object })}#navpanes=0&view=FitH`}
      style={{ width: "100%", height: "75vh", border: 0 }}
    />
  );
}

function TextPreview(props: Props) {
  const excerpt = useLoad((signal) => readExcerpt(props, signal), []);
  return (
    <Loaded resource={excerpt}>
      {(data) => <Text excerpt={data} type={props.headers.get("content-type") ?? ""} />}
    </Loaded>
  );
}

function Text({ excerpt, type }: { excerpt: Excerpt; type: string }) {
  const guess = useMemo(() => guessEncoding(excerpt, type), [excerpt, type]);
  const [encoding, setEncoding] = useState(guess);
  if (!encoding) {
    return (
      <Empty
        icon="file"
        title="No preview"
        action={
          <Button small onClick={() => setEncoding("utf-8")}>
            Show as text
          </Button>
        }
      >
        Download the object to open it.
      </Empty>
    );
  }
  const options = Object.entries(guess && !ENCODINGS[guess] ? { ...ENCODINGS, [guess]: guess } : ENCODINGS);
  return (
    <>
      <textarea
        class="object-text"
        aria-label="Content"
        dir="auto"
        readOnly
        rows={16}
        value={decode(excerpt, encoding)}
      />
      <div class="row spread">
        <SelectField label="Encoding" options={options} value={encoding} onChange={setEncoding} />
        {excerpt.truncated && <p class="hint">Only the first {formatBytes(TEXT_BYTES_MAX)} are shown.</p>}
      </div>
    </>
  );
}

async function readExcerpt({ object, headers }: Props, signal: AbortSignal): Promise<Excerpt> {
  // A byte range of a gzip object cannot be decompressed, so stream the whole object and stop at the size limit.
  const compressed = headers.get("content-encoding") === "gzip";
  const range = compressed ? undefined : { range: `bytes=0-${TEXT_BYTES_MAX}` };
  const { body } = await s3("GET", object, { headers: range, signal });
  const reader = (compressed ? body?.pipeThrough(new DecompressionStream("gzip")) : body)?.getReader();
  const bytes = new Uint8Array(TEXT_BYTES_MAX);
  let length = 0;
  while (reader && length <= TEXT_BYTES_MAX) {
    const { value } = await reader.read();
    if (!value) break;
    bytes.set(value.subarray(0, TEXT_BYTES_MAX - length), length);
    length += value.length;
  }
  await reader?.cancel();
  return { bytes: bytes.subarray(0, length), truncated: length > TEXT_BYTES_MAX };
}
