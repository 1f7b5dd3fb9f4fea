//! What the calls of Docker's volume protocol do.
//!
//! A mounted volume has a directory with its mount point and its users, so the plugin can be restarted. The kernel
//! keeps a volume from being unmapped under a container that has outlived its dockerd.

use super::users::{Users, is_dockerd};
use anyhow::{Context, Error, Result, bail, ensure};
use levee_api_client::MetaClient;
use levee_host::nodes::local_node;
use levee_host::ownership::Ownership;
use levee_host::service::ClusterConfig;
use levee_host::{attachment, names};
use levee_mount::{FileSystem, Levee, Volume, create_private, table};
use levee_proto::api::{ProblemKind, VolumeInfo, is_valid_name};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use tracing::warn;

/// Docker sees only volumes with this label, so it cannot delete the disks of guests. The value may name a file system.
const LABEL: &str = "docker";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Request {
    name: String,
    #[serde(rename = "ID", default)]
    id: String,
    opts: Option<BTreeMap<String, String>>,
}

pub struct Options {
    /// The driver's name in Docker.
    pub name: String,
    /// Of volumes that are created without a size.
    pub size: u64,
    pub node: Option<String>,
}

pub struct Driver {
    config: Box<dyn ClusterConfig>,
    levee: Levee,
    default_size: u64,
    dir: PathBuf,
}

impl Driver {
    pub fn new(args: &Options, config: Box<dyn ClusterConfig>) -> Result<Driver> {
        let dir = Path::new("/run/levee-docker").join(&args.name);
        create_private(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let levee = config.program(args.node.as_deref())?;
        Ok(Driver { config, levee, default_size: args.size, dir })
    }

    pub async fn answer(&self, call: &str, body: &[u8], caller: Option<i32>) -> Result<Value> {
        let meta = &self.config.connect()?;
        let Request { name, id, opts } = &match call {
            "Plugin.Activate" => return Ok(json!({ "Implements": ["VolumeDriver"] })),
            "VolumeDriver.Capabilities" => return Ok(json!({ "Capabilities": { "Scope": "global" } })),
            "VolumeDriver.List" => return self.list(meta).await,
            _ => serde_json::from_slice(body).context("the request is malformed")?,
        };
        names::name(name).map_err(Error::msg)?;
        let user = names::name(&format!("id-{id}")).map_err(Error::msg)?;
        let dockerd = caller.filter(|pid| is_dockerd(*pid));
        match call {
            "VolumeDriver.Get" => return Ok(json!({ "Volume": self.describe(&find(meta, name).await?) })),
            "VolumeDriver.Create" => self.create(meta, name, opts.as_ref().unwrap_or(&BTreeMap::new())).await?,
            "VolumeDriver.Remove" => self.remove(meta, name, dockerd).await?,
            "VolumeDriver.Mount" => self.mount(meta, name, &user, dockerd).await?,
            "VolumeDriver.Unmount" => {
                // If the rest fails, the sweep does it.
                self.users(name).remove(&user)?;
                self.release(meta, name, None).await?;
            }
            "VolumeDriver.Path" => {}
            _ => bail!("there is no call {call:?}"),
        }
        Ok(json!({ "Mountpoint": self.mount_point_if_used(name), "Err": "" }))
    }

    /// Releases the volumes whose users have expired.
    pub async fn sweep(&self) -> Result<()> {
        let mut outcome = Ok(());
        for entry in fs::read_dir(&self.dir)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if !self.users(&name).any(None) {
                outcome = outcome.and(self.release(&self.config.connect()?, &name, None).await.map(drop));
            }
        }
        outcome
    }

    async fn list(&self, meta: &MetaClient) -> Result<Value> {
        let mut volumes = meta.volumes().await?;
        volumes.retain(|volume| volume.labels.contains_key(LABEL) && is_valid_name(&volume.name));
        Ok(json!({ "Volumes": volumes.iter().map(|volume| self.describe(volume)).collect::<Value>() }))
    }

    fn describe(&self, volume: &VolumeInfo) -> Value {
        let node = attachment::user(volume).map(|user| &user.node_name);
        let status = json!({ "size": volume.size, "copies": volume.copies, "status": volume.status, "node": node });
        json!({ "Name": volume.name, "Mountpoint": self.mount_point_if_used(&volume.name), "Status": status })
    }

    /// The options are those of `levee volume create`, which checks them.
    async fn create(&self, meta: &MetaClient, name: &str, options: &BTreeMap<String, String>) -> Result<()> {
        let (mut flags, mut file_system) = (Vec::new(), "auto");
        for (key, value) in options {
            match (key.as_str(), value.as_str()) {
                ("size" | "copies" | "min-copies" | "class" | "type" | "from", _) => {
                    flags.push(format!("--{key}={value}"));
                }
                ("encrypt" | "protect", "true") => flags.push(format!("--{key}")),
                ("encrypt" | "protect", "false") => {}
                ("fs", _) => file_system = value.parse::<FileSystem>().map_err(Error::msg)?.name(),
                _ => bail!(
                    "{key}={value} is not an option: use size, fs, from, copies, min-copies, class, type, \
                     encrypt=true or protect=true"
                ),
            }
        }
        if !options.contains_key("size") && !options.contains_key("from") {
            flags.push(format!("--size={}", self.default_size));
        }
        flags.push(format!("--label={LABEL}={file_system}"));
        let args: Vec<_> = ["volume", "create", name].into_iter().chain(flags.iter().map(String::as_str)).collect();
        match self.levee.run::<Value>(&args) {
            Err(error) if levee_mount::kind(&error) == "exists" => find(meta, name).await.map(drop),
            // Docker's options have no dashes.
            Err(error) if levee_mount::kind(&error) == "usage" => bail!(error.to_string().replace("--", "")),
            created => created.map(drop),
        }
    }

    async fn remove(&self, meta: &MetaClient, name: &str, dockerd: Option<i32>) -> Result<()> {
        match meta.volume(name).await {
            Err(error) if error.is(ProblemKind::NotFound) => return Ok(()),
            found => labelled(found?)?,
        };
        // A dockerd removes only what it does not use. Its unmount may have been lost while the plugin was down.
        ensure!(self.release(meta, name, dockerd).await?, "volume '{name}' is in use: stop its containers");
        Ok(meta.delete_volume(name, false).await?)
    }

    async fn mount(&self, meta: &MetaClient, name: &str, user: &str, dockerd: Option<i32>) -> Result<()> {
        let file_system = find(meta, name).await?.labels[LABEL].parse().ok();
        let volume = Volume::lock(&self.levee, &meta.full_name(name).await?)?;
        let target = self.mount_point(name);
        if table::at(&target)?.is_none() {
            // Any users are from before a `levee unmount`.
            self.users(name).clear();
        }
        // From here on, the sweep cleans up after a failure.
        create_private(&self.users(name).0)?;
        let options = levee_mount::Options { file_system, ..Default::default() };
        if let Some(why) = volume.mount(&target, &options)?.not_grown {
            warn!("the file system of '{name}' keeps its old size: {why}");
        }
        // Docker fills only empty volumes from the image, and databases want an empty directory. This fails unless
        // lost+found is there and empty; e2fsck creates it when needed.
        let _ = fs::remove_dir(target.join("lost+found"));
        Ok(self.users(name).add(user, dockerd)?)
    }

    /// Frees a volume for other hosts unless it is in use, and returns whether it did.
    async fn release(&self, meta: &MetaClient, name: &str, ignored: Option<i32>) -> Result<bool> {
        let volume = Volume::lock(&self.levee, &meta.full_name(name).await?)?;
        if self.users(name).any(ignored) || !volume.unmount(&self.mount_point(name))? {
            return Ok(false);
        }
        self.detach_leftover(meta, name).await?;
        self.users(name).clear();
        // Either may be missing. A mount point is never removed with its content.
        let _ = fs::remove_dir(self.mount_point(name));
        let _ = fs::remove_dir(self.dir.join(name));
        Ok(true)
    }

    /// Unmapping keeps an attachment from before a crash of this host.
    async fn detach_leftover(&self, meta: &MetaClient, name: &str) -> Result<()> {
        let volume = match meta.volume(name).await {
            Err(error) if error.is(ProblemKind::NotFound) => return Ok(()),
            found => found?,
        };
        match attachment::user(&volume).filter(|_| volume.job.is_none()) {
            Some(user) if user.node_name == local_node(meta, self.levee.node.as_deref()).await? => {
                Ok(Ownership::Found(user.tenure()).release(meta, name).await?)
            }
            _ => Ok(()),
        }
    }

    fn users(&self, name: &str) -> Users {
        Users(self.dir.join(name).join("users"))
    }

    fn mount_point(&self, name: &str) -> PathBuf {
        self.dir.join(name).join("data")
    }

    fn mount_point_if_used(&self, name: &str) -> PathBuf {
        if self.users(name).any(None) { self.mount_point(name) } else { PathBuf::new() }
    }
}

async fn find(meta: &MetaClient, name: &str) -> Result<VolumeInfo> {
    labelled(meta.volume(name).await?)
}

fn labelled(volume: VolumeInfo) -> Result<VolumeInfo> {
    let (name, is_ours) = (&volume.name, volume.labels.contains_key(LABEL));
    ensure!(
        is_ours,
        "volume '{name}' is not Docker's: choose another name, or give it the label {LABEL}=auto in Levee"
    );
    Ok(volume)
}
