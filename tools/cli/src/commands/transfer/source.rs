//! Opens the source of an import, and checks it before anything is created or written.

use super::http;
use crate::cli::{FileFormat, SourceFile};
use crate::errors::Usage;
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_image::{Image, NbdAddress, NbdExport, OpenOptions, Source};
use reqwest::Url;
use std::fs::File;
use std::io::{IsTerminal, Seek, stdin};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use tokio::sync::oneshot;

const STDIN: &str = "standard input";
const NBD_PORT: u16 = 10809;

pub async fn open(args: &SourceFile, out: &Output) -> anyhow::Result<Image> {
    let options = OpenOptions {
        format: args.format.map(FileFormat::format),
        allow_backing: args.allow_backing,
        allow_expansion: args.allow_expansion,
    };
    let (path, size, disk) = (args.file.clone(), args.size, args.disk.clone());
    let open = move || {
        let mut image = Image::from_source(source(&path, size)?, options, disk.as_deref())?;
        ensure!(image.size() > 0, "{}: the image is empty", image.name().display());
        image.check()?;
        Ok(image)
    };
    let (bar, (sender, opened)) = (out.spinner("checking the source"), oneshot::channel());
    // A download has a runtime of its own, which cannot run on a thread of this one.
    std::thread::Builder::new().spawn(move || drop(sender.send(open())))?;
    let opened = opened.await;
    bar.finish_and_clear();
    opened.context("the source cannot be opened")?
}

fn source(path: &Path, size: Option<u64>) -> anyhow::Result<Source> {
    if path == Path::new("-") {
        return standard_input(size);
    }
    if let Some(url) = url_of(path)? {
        let name = without_secrets(&url);
        return match url.scheme() {
            "http" | "https" => http::open(&name, url, size),
            _ => Ok(Source::nbd(&name, &nbd_export(&url)?)?),
        };
    }
    if !std::fs::metadata(path).is_ok_and(|found| found.file_type().is_fifo()) {
        return Ok(Source::file(path)?);
    }
    let (name, len) = (path.display().to_string(), pipe_length(size)?);
    let pipe = File::open(path).with_context(|| format!("{name}: cannot be opened"))?;
    Ok(Source::stream(&name, pipe, len)?)
}

fn pipe_length(size: Option<u64>) -> Result<u64, Usage> {
    size.ok_or_else(|| Usage("a pipe needs --size with the exact length of its raw disk, to detect truncation".into()))
}

fn standard_input(size: Option<u64>) -> anyhow::Result<Source> {
    if stdin().is_terminal() {
        return Err(Usage("standard input is a terminal: redirect it, or name a file".into()).into());
    }
    let mut input = File::from(stdin().as_fd().try_clone_to_owned()?);
    let (kind, path) = (input.metadata()?.file_type(), Path::new("/proc/self/fd/0"));
    // A redirected file can have any format, and is checked like others.
    if (kind.is_file() || kind.is_block_device()) && input.stream_position()? == 0 && File::open(path).is_ok() {
        return Ok(Source::unnamed_file(STDIN, path)?);
    }
    Ok(Source::stream(STDIN, input, pipe_length(size)?)?)
}

fn url_of(path: &Path) -> Result<Option<Url>, Usage> {
    let text = path.to_str().unwrap_or_default();
    match text.split_once("://").filter(|(scheme, _)| !scheme.contains('/')) {
        None => Ok(None),
        Some(("http" | "https" | "nbd" | "nbds" | "nbd+unix", _)) => {
            Url::parse(text).map(Some).map_err(|error| Usage(format!("the URL is malformed: {error}")))
        }
        Some((scheme, _)) => {
            Err(Usage(format!("{scheme}:// is not supported: use http, https, nbd, nbds or nbd+unix, or a pipe")))
        }
    }
}

/// The query of a download often holds a signature.
fn without_secrets(url: &Url) -> String {
    let mut url = url.clone();
    // This fails only for URLs that cannot have them.
    let _ = (url.set_password(None), url.set_username(""));
    if url.scheme().starts_with("http") {
        url.set_query(None);
    }
    url.into()
}

fn nbd_export(url: &Url) -> Result<NbdExport, Usage> {
    let parameter = |key: &str, value: &str| {
        let found = url.query().unwrap_or_default().split('&').find_map(|pair| pair.strip_prefix(&format!("{key}=")));
        found.map(percent_decoded).ok_or_else(|| Usage(format!("an {}:// URL needs ?{key}={value}", url.scheme())))
    };
    let address = match (url.scheme(), url.host_str()) {
        ("nbd+unix", _) => NbdAddress::Unix(parameter("socket", "PATH")?),
        (_, Some(host)) => {
            NbdAddress::Tcp { host: host.trim_matches(['[', ']']).into(), port: url.port().unwrap_or(NBD_PORT) }
        }
        (_, None) => return Err(Usage("the NBD URL has no host".into())),
    };
    let certificates = (url.scheme() == "nbds").then(|| parameter("tls-certificates", "DIRECTORY")).transpose()?;
    Ok(NbdExport { address, name: percent_decoded(url.path().strip_prefix('/').unwrap_or_default()), certificates })
}

fn percent_decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nbd_urls_name_a_server_and_an_export() {
        let export = |text| nbd_export(&url_of(Path::new(text)).unwrap().unwrap());
        let tcp = |host: &str, port| NbdAddress::Tcp { host: host.into(), port };
        for (text, address, name, certificates) in [
            ("nbd://host", tcp("host", 10809), "", None),
            ("nbd://[::1]:7/shop/a%20b%", tcp("::1", 7), "shop/a b%", None),
            ("nbds://host/v@s?tls-certificates=/a+b", tcp("host", 10809), "v@s", Some("/a+b".into())),
            ("nbd+unix:///v?socket=/run/a%26b", NbdAddress::Unix("/run/a&b".into()), "v", None),
        ] {
            assert_eq!(export(text).unwrap(), NbdExport { address, name: name.into(), certificates });
        }
        for incomplete in ["nbd:///v", "nbds://host/v", "nbd+unix:///v"] {
            assert!(export(incomplete).is_err(), "{incomplete}");
        }
        assert!(url_of(Path::new("./http://file")).unwrap().is_none());
    }
}
