//! What the command line of a QEMU process tells about its guest. Any process may have written it.

use std::path::PathBuf;

/// Most bytes of a command line that are worth reading.
pub const MAX_COMMAND_LINE: u64 = 256 << 10;
/// Characters of a guest's name that are kept.
const MAX_GUEST_NAME: usize = 128;
const AGENT_PORT: &str = "org.qemu.guest_agent.0";

pub struct CommandLine(Vec<String>);

/// How the guest's agent is reached.
#[derive(Debug, PartialEq, Eq)]
pub enum AgentChannel {
    /// The path may be relative to QEMU's working directory.
    Socket(PathBuf),
    /// QEMU was given an open socket, as by libvirt.
    Managed,
}

impl CommandLine {
    /// Takes the content of `/proc/PID/cmdline`.
    pub fn parse(bytes: &[u8]) -> CommandLine {
        CommandLine(bytes.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into()).collect())
    }

    /// The value of `-name`, which libvirt sets to the domain's name.
    pub fn guest_name(&self) -> Option<String> {
        let option = self.values("name").last()?;
        let unnamed = || fields(option).into_iter().next().filter(|first| !first.contains('='));
        let name = field(option, "guest").or_else(unnamed).filter(|name| !name.is_empty())?;
        Some(name.chars().take(MAX_GUEST_NAME).map(|c| if c.is_control() { '?' } else { c }).collect())
    }

    pub fn agent(&self) -> Option<AgentChannel> {
        let port = self.values("device").find(|device| field(device, "name").as_deref() == Some(AGENT_PORT))?;
        let id = field(port, "chardev")?;
        let chardev = self.values("chardev").find(|chardev| field(chardev, "id").as_ref() == Some(&id))?;
        Some(field(chardev, "path").map_or(AgentChannel::Managed, |path| AgentChannel::Socket(path.into())))
    }

    fn values(&self, option: &'static str) -> impl Iterator<Item = &str> {
        let is_option = move |word: &str| word.starts_with('-') && word.trim_start_matches('-') == option;
        self.0.windows(2).filter(move |pair| is_option(&pair[0])).map(|pair| pair[1].as_str())
    }
}

/// Commas separate them, and two commas stand for one.
fn fields(option: &str) -> Vec<String> {
    option.replace(",,", "\0").split(',').map(|field| field.replace('\0', ",")).collect()
}

/// libvirt writes devices as JSON, without spaces.
fn field(option: &str, key: &str) -> Option<String> {
    if option.starts_with('{') {
        return Some(option.split_once(&format!(r#""{key}":""#))?.1.split_once('"')?.0.into());
    }
    fields(option).iter().find_map(|field| Some(field.strip_prefix(key)?.strip_prefix('=')?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> CommandLine {
        CommandLine::parse(words.replace(' ', "\0").as_bytes())
    }

    #[test]
    fn the_name_has_several_spellings() {
        for (words, name) in [
            ("qemu -name web", Some("web")),
            ("qemu -name a --name guest=b,,c,debug-threads=on", Some("b,c")),
            ("kvm -id 100 -name web,debug-threads=on", Some("web")),
            ("qemu -name \x1b[2J", Some("?[2J")),
            ("qemu -name process=x", None),
            ("fio --name=job name web", None),
            ("qemu -name", None),
        ] {
            assert_eq!(parse(words).guest_name().as_deref(), name, "{words}");
        }
    }

    #[test]
    fn the_agent_is_the_character_device_of_its_port() {
        let others = "qemu -chardev socket,id=disk,path=/run/levee/v.sock";
        assert_eq!(parse(others).agent(), None);
        let plain = format!("{others} -chardev socket,path=/run/a,,b,id=ga -device virtserialport,chardev=ga");
        assert_eq!(parse(&plain).agent(), None);
        assert_eq!(parse(&format!("{plain},name={AGENT_PORT}")).agent(), Some(AgentChannel::Socket("/run/a,b".into())));
        let libvirt =
            format!(r#"{others} -chardev socket,id=c0,fd=31 -device {{"chardev":"c0","name":"{AGENT_PORT}"}}"#);
        assert_eq!(parse(&libvirt).agent(), Some(AgentChannel::Managed));
    }
}
