//! Settings in the environment, and in the configuration file of the AWS tools.

use std::path::PathBuf;

pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// A setting of the selected profile in the configuration file.
pub fn configured(key: &str) -> Option<String> {
    let path = variable("AWS_CONFIG_FILE").map(PathBuf::from);
    let text = levee_file::read_text(path.or_else(|| Some(std::env::home_dir()?.join(".aws/config")))?).ok()?;
    profile_setting(&text, &variable("AWS_PROFILE").unwrap_or("default".into()), key)
}

/// The default profile has no prefix.
fn profile_setting(config: &str, profile: &str, key: &str) -> Option<String> {
    let config = ini::Ini::load_from_str_noescape(config).ok()?;
    let section = config.section(Some(format!("profile {profile}"))).or_else(|| config.section(Some(profile)));
    section?.get(key).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_comes_from_the_selected_profile() {
        let config = "[default]\nregion = eu-west-1\ns3 =\n  max_bandwidth = 5MB/s\n[profile far]\nregion=ap-east-1\n";
        let region = |profile| profile_setting(config, profile, "region");
        assert_eq!([region("default"), region("far")], [Some("eu-west-1".into()), Some("ap-east-1".into())]);
        assert_eq!(region("other"), None);
    }
}
