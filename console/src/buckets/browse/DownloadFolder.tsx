// Downloads a folder as a zip archive. The gateway checks the folder first, because a browser does not show why a
// download failed.

import { useState } from "preact/hooks";
import { request } from "../../api/client";
import { queryString } from "../../api/http";
import { formatBytes, plural } from "../../format";
import { useLoad } from "../../hooks";
import { Button, Dialog, ErrorNotice, Loading, Name } from "../../ui";

interface Props {
  bucket: string;
  folder: string;
}

export function DownloadFolder(props: Props) {
  const [open, setOpen] = useState(false);
  return (
    <>
      <Button icon="download" onClick={() => setOpen(true)}>
        Download folder
      </Button>
      {open && <DownloadDialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}

function DownloadDialog({ bucket, folder, onClose }: Props & { onClose: () => void }) {
  const url = `api/zip${queryString({ bucket, prefix: folder })}`;
  const { data, error, reload } = useLoad<{ objects: number; bytes: number }>(
    async (signal) => (await request(`${url}&check`, { method: "GET", signal })).json(),
    [url],
  );
  const content = () => {
    if (error) return <ErrorNotice error={error} retry={reload} />;
    if (!data) return <Loading />;
    if (data.objects === 0) return <p>This folder contains no objects.</p>;
    return (
      <>
        <p>
          <Name value={`${bucket}/${folder}`} /> and its subfolders contain {plural(data.objects, "object")} (
          {formatBytes(data.bytes)}).
        </p>
        <p class="hint">
          The archive contains the current versions, uncompressed. If an object cannot be read, your browser
          reports that the download failed.
        </p>
        <footer>
          {/* The link must still be in the page when the browser follows it. */}
          <a class="button primary" href={url} download onClick={() => setTimeout(onClose)}>
            Download zip
          </a>
        </footer>
      </>
    );
  };
  return (
    <Dialog title="Download folder" onClose={onClose}>
      {content()}
    </Dialog>
  );
}
